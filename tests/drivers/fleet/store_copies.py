"""Copies a content out of a store, as the programs of a host do."""

from peer.fleet.store.copying import DamagedFile, copy_out


def copy_to(store, content, destination, **options):
    """Hold ``content`` while it is copied, and let the store check a file that proves damaged."""
    with store.hold(content) as scanned:
        try:
            copy_out(scanned, destination, **options)
        except DamagedFile as damage:
            store.check([damage.file])
            raise
