"""Admission control, which throttles bulk work while an application's requests are slow.

    monitor       measures the application's latency
    controller    decides how much bulk work may run; read this first
    costs         estimates the cost of a bulk request
    bulk_queue    holds the bulk requests that must wait

Senders label both kinds of requests in their envelopes (`dynamo.net.traffic`). Unlabelled
requests are never delayed, and neither is the replication of work that was admitted.

Source: the Dynamo paper, section 6.5. There the controller hands out slices of the database's time.
"""
