"""The calls that users and workers make to a master, and how standbys forward them."""
