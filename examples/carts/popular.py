"""Finds, for each item, the three items that most often share a cart with it.

    mapreduce submit examples/carts/popular.py scan-siblings:cart: -o keys:popular: --replace

Input: the carts of service.py, which keeps running. Output: a JSON list under popular:ITEM.
"""

import heapq
import itertools
import json

from mapreduce import Dataset


def pairs_of_items(cart):
    _key, siblings = cart
    items = {item for sibling in siblings for item in json.loads(sibling)}
    return itertools.permutations(items, 2)


def by_item(counted):
    (item, other), count = counted
    return item, (-count, other)


def most_frequent(item, others):
    yield item, [other for _, other in heapq.nsmallest(3, others)]


job = Dataset.read().flat_map(pairs_of_items).count_by().map(by_item).map_groups(most_frequent)
