"""Small input files for the commands that the examples show."""

FILES = {
    "book.txt": "to be or not to be\nthat is the question\n",
    "day-1.csv": "day,shop,cents\n2025-03-01,a,100\n2025-03-02,a,120\n",
    "books/one.txt": "the white whale\nthe white whale swims\nthe white sea",
    "books/two.txt": "the sea\n\nthe white whale\n",
    "counts/part-00000": "be\t2\nto\t2\n",
    "counts/part-00001": "or\t1\n",
    "logs/a.log": '10.0.0.1 - - [10/Oct/2000:13:55:36 -0700] "GET /7 HTTP/1.0" 200 2326\n',
    "logs/b.log": '10.0.0.1 - - [10/Oct/2000:13:55:37 -0700] "GET / HTTP/1.0" 500 -\nan error\n',
    "readings/1.csv": "city,celsius\nOslo,3.5\nRome,17\nOslo,4.5\n",
    "users.csv": "id,name,city\n17,Ann,Oslo\n18,Bo,Rome\n",
    "orders.jsonl": '{"user": 17, "item": "lamp", "price": 19.5}\n',
    "clicks/1.tsv": "ann\t100\t/\nann\t160\t/lamps\n",
    "countries.tsv": "ann\tNorway\n",
    "crawl/1.jsonl": '{"id": 1, "text": "To be or not to be"}\n{\n',
    "a.tsv": "0\t0\t2\n0\t1\t1.5\n",
    "b.tsv": "0\t3\t4\n1\t3\t2\n",
    "links.tsv": "a\tb\tc\nb\tc\n",
    "points.csv": "0,0\n0,1\n9,9\n",
    "start.csv": "0,0\n9,9\n",
    "edges.tsv": "a\tb\nb\tc\nc\ta\nc\td\n",
}
