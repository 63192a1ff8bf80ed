"""Reads OCI registries, for the mirror of images, for preheating and for model artifacts.

* :mod:`client`: the requests to a repository, with its tokens. Read it first.
* :mod:`names`: registries, repositories, tags and digests, and which of them are listed. Pure.
* :mod:`manifests`: what a manifest or an index names. Pure.
* :mod:`artifacts`: the files and paths of a model artifact. Pure.
* :mod:`origin`: an artifact as the origin of a name.
* :mod:`challenges`: how a registry asks for a token, and how its realm answers. Pure.
* :mod:`logins`: the passwords of this user for registries.
"""
