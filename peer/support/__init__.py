"""General tools for the parts of a peer. You can follow a fetch or a rollout without them.

* :mod:`.throttle` limits rates, and :mod:`.counters` counts fetches for the metrics.
* :mod:`.scratch` makes temporary directories, and removes abandoned ones.
* :mod:`.http_thread` runs an HTTP port as a task.
* :mod:`.file_buffer` allocates memory that the kernel fills from files at full speed.
* :mod:`.boundary` keeps an unexpected exception within one connection or one step.
* :mod:`.collector` closes what the garbage collector finds.
"""
