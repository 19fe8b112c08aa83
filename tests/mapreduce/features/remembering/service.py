"""A paid service for tests, which records its calls in a file that all processes share."""

from pathlib import Path

from mapreduce import remembered


class Service:
    """`ask` and `ask_async` remember their answers in `place`, and append to the file `bill`."""

    def __init__(self, place, bill="bill"):
        self._bill = Path(bill).absolute()
        self._bill.touch()

        def ask(text, bill=str(self._bill)):
            with Path(bill).open("a") as file:
                print(text, file=file)
            return text.upper()

        async def ask_async(text, bill=str(self._bill)):
            with Path(bill).open("a") as file:
                print(text, file=file)
            return text.upper()

        self.ask = remembered(place)(ask)
        self.ask_async = remembered(place)(ask_async)

    def paid(self):
        """Return the sorted arguments of the calls since this method was last called."""
        texts = sorted(self._bill.read_text().splitlines())
        self._bill.write_text("")
        return texts
