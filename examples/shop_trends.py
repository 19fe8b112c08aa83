"""A model for each group: a straight line through the sales of each shop.

The input is CSV or Parquet with the columns day, shop and cents. The output has a row for each shop
with at least two days: its trend in cents per day, and a forecast for the day after its last one.
It needs pandas and pyarrow.

    mapreduce run examples/shop_trends.py 'day-*.csv' -o trends.csv
"""

from datetime import date
from statistics import linear_regression

import pandas

from mapreduce import Dataset


def fit(shop, days):
    """Fit a line to one shop's DataFrame. A scikit-learn or statsmodels model would work too."""
    if len(days) < 2:
        return None
    numbers = [(day - days.day.iloc[-1]).days for day in days.day]
    trend, on_last_day = linear_regression(numbers, days.cents.tolist())
    row = {"shop": shop, "trend": round(trend), "forecast": round(on_last_day + trend)}
    return pandas.DataFrame([row])  # a NaN in a DataFrame becomes None; in a dict it would not


sales = Dataset.read(types={"day": date, "cents": int})
daily = sales.aggregate(["shop", "day"], cents=("cents", "sum"))
job = daily.map_groups(fit, by="shop", sort="day", format="pandas")
