"""How a client learns that it has dialled the port between trackers.

That port refuses a client's certificate before a frame is read, so it names itself in the TLS
handshake (ALPN). Without TLS, its refusal has the number of the port for clients.
"""

RAFT_PROTOCOL = "p2p-raft"
"""The ALPN name by which a Raft port identifies itself. Clients offer it, and only a Raft port
selects it."""
CLIENT_PORT_KEY = "client_port"
