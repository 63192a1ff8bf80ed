from following_fixtures import own_shelves, publisher

__all__ = ["own_shelves", "publisher"]
