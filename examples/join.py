"""Joins orders with the users who placed them.

    mapreduce run examples/join.py -o out/ --set users=users.csv --set orders=orders.jsonl

Input: users, CSV with the columns id, name and city; and orders, JSON lines with the fields user,
item and price. Output: CSV, a row for each order of a known user:

    user,name,city,item,price
    17,Ann,Oslo,lamp,19.5

Orders of unknown users are written to the named output `unknown`. Users without orders are counted.

Each input has its own format and mapper. Both yield keys (user, kind), and `group_key` groups them
by user. The keys of a group are sorted, so the user comes before the orders, which need not be in
memory. (Reduce-side join with secondary sort: Lin & Dyer, "Data-Intensive Text Processing with
MapReduce", 2010, section 3.5.1.)
"""

from mapreduce import Input, Job, Mapper, Reducer

# These tags sort a user's record before that user's orders.
USER = 0
ORDER = 1


class Users(Mapper):
    def map(self, key, value):
        yield (value["id"], USER), (value["name"], value["city"])


class Orders(Mapper):
    def map(self, key, value):
        yield (str(value["user"]), ORDER), value


def user_of(key):
    user, _ = key
    return user


class Joined(Reducer):
    def reduce(self, key, values):
        users = []
        orders = 0
        for value in values:
            if isinstance(value, tuple):
                users.append(value)
                continue
            orders += 1
            for user in users:
                yield key, (*user, value["item"], value["price"])
            if not users:
                self.context.emit(key, value, to="unknown")
        if not orders:
            self.context.count("users without orders")


def job(users: str, orders: str, reducers: int = 1) -> Job:
    return Job(
        "join",
        inputs=[
            Input(users, format="csv:header=yes", mapper=Users),
            Input(orders, format="jsonlines", mapper=Orders),
        ],
        reducer=Joined,
        reducers=reducers,
        group_key=user_of,
        output_format="csv:header=user,name,city,item,price",
        outputs={"unknown": "jsonlines:keys=no"},
    )
