"""Stores who may connect and write, what each key may use, and who changed what. Pure.

* :mod:`.keys` stores the join tokens, and the keys that have a certificate.
* :mod:`.namespaces` says who may write and see which names, and :mod:`.role_requests` who has asked
  for that.
* :mod:`.publishers` stores the signed lists of publishers.
* :mod:`.accounts` counts what each key uses against its quotas.
* :mod:`.audit` records who changed what.
* :mod:`.rollover` follows the replacement of the certificate authorities.
"""
