"""The queries of tpch.sql as datasets.

`select` is only used to choose the result columns, because the engine prunes unused columns itself.
"""

from mapreduce import Dataset

NET = "l_extendedprice * (1 - l_discount)"
TO_ORDER, TO_CUSTOMER = {"l_orderkey": "o_orderkey"}, {"o_custkey": "c_custkey"}
TO_PART, TO_SUPPLIER = {"l_partkey": "p_partkey"}, {"l_suppkey": "s_suppkey"}


class Tables:
    """The tables in `folder`, as attributes. `options` are used to run scalar subqueries."""

    def __init__(self, folder, **options):
        self.folder, self.options = folder, options

    def __getattr__(self, name):
        return Dataset.read(f"{self.folder}/{name}")

    def scalar(self, rows, field, fold):
        return rows.aggregate(None, it=(field, fold)).collect(**self.options)[0]["it"]

    def nations_in(self, region):
        regions = self.region.filter("r_name = $region", values={"region": region})
        return self.nation.join(regions, "semi", on={"n_regionkey": "r_regionkey"})

    def nations(self, *names):
        return self.nation.filter("n_name in $names", values={"names": names})

    def suppliers_in(self, nations):
        return self.supplier.join(nations, on={"s_nationkey": "n_nationkey"})

    def customers_in(self, nations, how="inner"):
        return self.customer.join(nations, how, on={"c_nationkey": "n_nationkey"})


def sums(rows, key, **terms):
    return rows.with_columns(terms).aggregate(key, **{name: (name, "sum") for name in terms})


def ranked(rows, first, *ties):
    """Sort by the column `first` in descending order, and then by `ties` in ascending order."""
    return rows.sort([first, *ties], reverse=[True] + [False] * len(ties))


def tpch1(db):
    key = ["l_returnflag", "l_linestatus"]
    return (
        db.lineitem.filter("l_shipdate <= '1998-09-02'")
        .with_columns({"net": NET, "charge": f"{NET} * (1 + l_tax)"})
        .aggregate(
            key,
            sum_qty=("l_quantity", "sum"),
            sum_base_price=("l_extendedprice", "sum"),
            sum_disc_price=("net", "sum"),
            sum_charge=("charge", "sum"),
            avg_qty=("l_quantity", "mean"),
            avg_price=("l_extendedprice", "mean"),
            avg_disc=("l_discount", "mean"),
            count_order="count",
        )
        .sort(key)
    )


def tpch2(db):
    parts = db.part.filter("p_size = 15 and p_type like '%BRASS'")
    offers = db.partsupp.join(parts, on={"ps_partkey": "p_partkey"})
    offers = offers.join(db.suppliers_in(db.nations_in("EUROPE")), on={"ps_suppkey": "s_suppkey"})
    lowest = offers.aggregate("ps_partkey", ps_supplycost=("ps_supplycost", "min"))
    order = "s_acctbal", "n_name", "s_name", "ps_partkey"
    best = ranked(offers.join(lowest, on=["ps_partkey", "ps_supplycost"]), *order).limit(100)
    return best.select(*order, "p_mfgr", "s_address", "s_phone", "s_comment")


def tpch3(db):
    builders = db.customer.filter("c_mktsegment = 'BUILDING'")
    orders = db.orders.filter("o_orderdate < '1995-03-15'").join(builders, on=TO_CUSTOMER)
    items = db.lineitem.filter("l_shipdate > '1995-03-15'").join(orders, on=TO_ORDER)
    unshipped = sums(items, ["l_orderkey", "o_orderdate", "o_shippriority"], revenue=NET)
    return ranked(unshipped, "revenue", "o_orderdate").limit(10)


def tpch4(db):
    late = db.lineitem.filter("l_commitdate < l_receiptdate")
    orders = db.orders.filter("date_trunc('quarter', o_orderdate) = '1993-07-01'")
    delayed = orders.join(late, "semi", on={"o_orderkey": "l_orderkey"})
    return delayed.aggregate("o_orderpriority", order_count="count").sort("o_orderpriority")


def tpch5(db):
    customers = db.customers_in(db.nations_in("ASIA"))
    orders = db.orders.filter("year(o_orderdate) = 1994").join(customers, on=TO_CUSTOMER)
    items = db.lineitem.join(orders, on=TO_ORDER)
    local = items.join(db.supplier, on=TO_SUPPLIER | {"c_nationkey": "s_nationkey"})
    return ranked(sums(local, "n_name", revenue=NET), "revenue")


def tpch6(db):
    items = db.lineitem.filter(
        "year(l_shipdate) = 1994 and l_discount between 0.05 and 0.07 and l_quantity < 24"
    )
    return sums(items, None, revenue="l_extendedprice * l_discount")


def tpch7(db):
    nations = db.nations("FRANCE", "GERMANY")
    names = {"n_name": "c_nation", "n_regionkey": "c_regionkey", "n_comment": "c_nation_comment"}
    orders = db.orders.join(db.customers_in(nations.rename(names)), on=TO_CUSTOMER)
    exports = (
        db.lineitem.with_columns({"year": "year(l_shipdate)"})
        .filter("year in (1995, 1996)")
        .join(db.suppliers_in(nations), on=TO_SUPPLIER)
        .join(orders, on=TO_ORDER)
        .filter("n_name <> c_nation")
    )
    key = ["n_name", "c_nation", "year"]
    return sums(exports, key, revenue=NET).sort(key)


def tpch8(db):
    customers = db.customers_in(db.nations_in("AMERICA"), "semi")
    orders = db.orders.with_columns({"year": "year(o_orderdate)"}).filter("year in (1995, 1996)")
    items = (
        db.lineitem.join(db.part.filter("p_type = 'ECONOMY ANODIZED STEEL'"), on=TO_PART)
        .join(orders.join(customers, on=TO_CUSTOMER), on=TO_ORDER)
        .join(db.suppliers_in(db.nation), on=TO_SUPPLIER)
    )
    years = sums(items, "year", brazil=f"if(n_name = 'BRAZIL', {NET}, 0)", total=NET).sort("year")
    return years.with_columns({"share": "brazil / total"}).select("year", "share")


def tpch9(db):
    items = (
        db.lineitem.join(db.part.filter("p_name like '%green%'"), on=TO_PART)
        .join(db.suppliers_in(db.nation), on=TO_SUPPLIER)
        .join(db.partsupp, on={"l_partkey": "ps_partkey", "l_suppkey": "ps_suppkey"})
        .join(db.orders, on=TO_ORDER)
        .with_columns({"year": "year(o_orderdate)"})
    )
    profits = sums(items, ["n_name", "year"], profit=f"{NET} - ps_supplycost * l_quantity")
    return profits.sort(["n_name", "year"], reverse=[False, True])


def tpch10(db):
    orders = db.orders.filter("date_trunc('quarter', o_orderdate) = '1993-10-01'")
    returned = db.lineitem.filter("l_returnflag = 'R'").join(orders, on=TO_ORDER)
    items = returned.join(db.customers_in(db.nation), on=TO_CUSTOMER)
    key = ["o_custkey", "c_name", "c_acctbal", "c_phone", "n_name", "c_address", "c_comment"]
    return sums(items, key, revenue=NET).top(20, "revenue")


def tpch11(db):
    stock = db.partsupp.join(db.suppliers_in(db.nations("GERMANY")), on={"ps_suppkey": "s_suppkey"})
    parts = sums(stock, "ps_partkey", worth="ps_supplycost * ps_availqty")
    values = {"total": db.scalar(parts, "worth", "sum")}
    return ranked(parts.filter("worth > $total * 0.0001", values=values), "worth", "ps_partkey")


def tpch12(db):
    items = db.lineitem.filter(
        """l_shipmode in ('MAIL', 'SHIP') and year(l_receiptdate) = 1994
        and l_shipdate < l_commitdate and l_commitdate < l_receiptdate"""
    ).join(db.orders, on=TO_ORDER)
    urgent = "(o_orderpriority in ('1-URGENT', '2-HIGH'))::int"
    return sums(items, "l_shipmode", high=urgent, low=f"1 - {urgent}").sort("l_shipmode")


def tpch13(db):
    orders = db.orders.filter("o_comment not like '%special%requests%'")
    return (
        db.customer.join(orders, "left", on={"c_custkey": "o_custkey"})
        .aggregate("c_custkey", orders=("o_orderkey", "count"))
        .aggregate("orders", customers="count")
        .sort(["customers", "orders"], reverse=True)
    )


def tpch14(db):
    month = db.lineitem.filter("l_shipdate between '1995-09-01' and '1995-09-30'")
    promoted = f"if(p_type like 'PROMO%', {NET}, 0)"
    both = sums(month.join(db.part, on=TO_PART), None, promoted=promoted, total=NET)
    return both.with_columns({"percent": "100 * promoted / total"}).select("percent")


def tpch15(db):
    quarter = db.lineitem.filter("l_shipdate between '1996-01-01' and '1996-03-31'")
    sales = sums(quarter, "l_suppkey", revenue=NET)
    best = sales.join(sales.aggregate(None, revenue=("revenue", "max")), on="revenue")
    named = best.join(db.supplier, on=TO_SUPPLIER).sort("l_suppkey")
    return named.select("l_suppkey", "s_name", "s_address", "s_phone", "revenue")


def tpch16(db):
    parts = db.part.filter(
        """p_brand <> 'Brand#45' and p_type not like 'MEDIUM POLISHED%'
        and p_size in (49, 14, 23, 45, 19, 3, 36, 9)"""
    )
    unreliable = db.supplier.filter("s_comment like '%Customer%Complaints%'")
    offers = db.partsupp.join(parts, on={"ps_partkey": "p_partkey"})
    offers = offers.join(unreliable, "anti", on={"ps_suppkey": "s_suppkey"})
    key = ["p_brand", "p_type", "p_size"]
    return ranked(offers.aggregate(key, count=("ps_suppkey", "count_distinct")), "count", *key)


def tpch17(db):
    parts = db.part.filter("p_brand = 'Brand#23' and p_container = 'MED BOX'")
    items = db.lineitem.join(parts, on=TO_PART)
    return (
        items.join(items.aggregate("l_partkey", mean=("l_quantity", "mean")), on="l_partkey")
        .filter("l_quantity < 0.2 * mean")
        .aggregate(None, revenue=("l_extendedprice", "sum"))
        .with_columns({"revenue": "revenue / 7"})
    )


def tpch18(db):
    large = db.lineitem.aggregate("l_orderkey", units=("l_quantity", "sum")).filter("units > 300")
    orders = large.join(db.orders, on=TO_ORDER).join(db.customer, on=TO_CUSTOMER)
    first = ranked(orders, "o_totalprice", "o_orderdate").limit(100)
    return first.select("c_name", "o_custkey", "l_orderkey", "o_orderdate", "o_totalprice", "units")


def tpch19(db):
    flown = "l_shipmode in ('AIR', 'AIR REG') and l_shipinstruct = 'DELIVER IN PERSON'"
    chosen = """case p_brand
        when 'Brand#12' then p_container in ('SM CASE', 'SM BOX', 'SM PACK', 'SM PKG')
            and l_quantity between 1 and 11 and p_size between 1 and 5
        when 'Brand#23' then p_container in ('MED BAG', 'MED BOX', 'MED PKG', 'MED PACK')
            and l_quantity between 10 and 20 and p_size between 1 and 10
        when 'Brand#34' then p_container in ('LG CASE', 'LG BOX', 'LG PACK', 'LG PKG')
            and l_quantity between 20 and 30 and p_size between 1 and 15
    end"""
    items = db.lineitem.filter(flown).join(db.part, on=TO_PART).filter(chosen)
    return sums(items, None, revenue=NET)


def tpch20(db):
    excess = (
        db.lineitem.filter("year(l_shipdate) = 1994")
        .join(db.part.filter("p_name like 'forest%'"), on=TO_PART)
        .aggregate(["l_partkey", "l_suppkey"], shipped=("l_quantity", "sum"))
        .join(db.partsupp, on={"l_partkey": "ps_partkey", "l_suppkey": "ps_suppkey"})
        .filter("ps_availqty > 0.5 * shipped")
    )
    canadians = db.suppliers_in(db.nations("CANADA"))
    found = canadians.join(excess, "semi", on={"s_suppkey": "l_suppkey"})
    return found.sort("s_name").select("s_name", "s_address")


def tpch21(db):
    items = db.lineitem.with_columns({"late": "if(l_receiptdate > l_commitdate, l_suppkey, null)"})
    with_one_to_blame = items.aggregate(
        "l_orderkey", involved=("l_suppkey", "count_distinct"), to_blame=("late", "count_distinct")
    ).filter("involved > 1 and to_blame = 1")
    waiting = (
        db.lineitem.filter("l_receiptdate > l_commitdate")
        .join(db.suppliers_in(db.nations("SAUDI ARABIA")), on=TO_SUPPLIER)
        .join(db.orders.filter("o_orderstatus = 'F'"), on=TO_ORDER)
        .join(with_one_to_blame, on="l_orderkey")
    )
    return ranked(waiting.aggregate("s_name", count="count"), "count", "s_name").limit(100)


def tpch22(db):
    abroad = db.customer.with_columns({"code": "c_phone[:2]"})
    abroad = abroad.filter("code in ('13', '31', '23', '29', '30', '18', '17')")
    mean = db.scalar(abroad.filter("c_acctbal > 0"), "c_acctbal", "mean")
    return (
        abroad.filter("c_acctbal > $mean", values={"mean": mean})
        .join(db.orders, "anti", on={"c_custkey": "o_custkey"})
        .aggregate("code", customers="count", balance=("c_acctbal", "sum"))
        .sort("code")
    )
