"""Admission control: while an application's requests are late, bulk work yields.

    monitor       how long the application's requests take
    controller    how much bulk work may run
    costs         how much one request counts
    bulk_queue    where the rest waits

Senders mark both kinds of requests in their envelopes (`dynamo.net.traffic`). Unmarked requests
pass, and so do the copies of admitted work.

Source: the Dynamo paper, section 6.5. There the controller hands out slices of the database's time.
"""
