"""Sends a file or a folder to people who have no cluster: ``send`` and ``receive``.

The sender runs a tracker of its own in a temporary directory, shares the path there, and makes a
reader's join token. A receiver joins with it, fetches, and gives a receipt.

* :mod:`.sender` has ``send``, and :mod:`.receiver` has ``receive``.
* :mod:`.send_token` is the text that travels from one to the other.
* :mod:`.label` says what is sent, and :mod:`.receipts` what has become of it.
* :mod:`.station` chooses the sender's address, and starts its tracker and peer.
* :mod:`.offer` has the result of ``send``, and the thread behind it.
* :mod:`.admissions` decides who may still receive, and when the sender is done.
* :mod:`.entering` lets a receiver join, and :mod:`.kept_key` keeps its key until it is done.
"""
