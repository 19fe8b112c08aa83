"""The shuffle of the lines that executables write. GNU `sort` sorts and merges them."""
