"""The protocol between peers (``docs/internals/peer-protocol.md``).

* :mod:`messages`: the operations, their encoding and checks. Pure.
* :mod:`connection`: a tuned TCP connection that carries them.
* :mod:`channel`: its bytes, in the clear or with TLS. :mod:`records`: many TLS records at a time.
* :mod:`tls`: how both sides learn who the other is, before the first message.
* :mod:`replies`: checks of what trackers reply. Pure.
"""
