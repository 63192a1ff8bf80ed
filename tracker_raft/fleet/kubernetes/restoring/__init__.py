"""Brings the chart's cluster back from a backup.

* :mod:`rules`: when a tracker restores, and when its data is outdated. Pure.
* :mod:`authorities`: hands the authorities to the backup pod, which saves them.
* :mod:`source`: runs beside the backups, and offers the one that the values name.
* :mod:`handover`: carries that backup to a tracker's pod, which cannot mount the backups' claim.
* :mod:`volume`: restores into a tracker's volume, and sets outdated data aside.

The pods talk through the trackers' Secret. The values reach only the backup pod, because a
StatefulSet without a majority never finishes an upgrade.
"""
