"""The gateways on the command line.

:mod:`.options` has the options of ``agent`` for S3 and images. :mod:`.hub` has those for the
Hugging Face mirror, and the command ``hf-cache``. :mod:`.hub_links` finds the files of that command
for ``uninstall``.
"""
