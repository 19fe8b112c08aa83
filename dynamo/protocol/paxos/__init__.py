"""Compare-and-set: Paxos for each key, among its owners. No node leads.

    caller ──ballot──▶ proposer ──Prepare──▶ acceptors   promise the ballot, tell what they have
                       decide                            the key's next copy: changed or not
                       proposer ──Accept───▶ acceptors   record that proposal: now it is *chosen*
                       proposer ──Commit───▶ acceptors   merge it into their copies, for plain gets
    caller ◀─verdict── proposer

    round         the steps of one round, and its decision; read this first
    caller        the client, which picks ballots and retries
    proposer      the coordinating node, which runs rounds and counts votes
    acceptor      how an owner votes
    records       the promises and accepted proposals on an acceptor's disk
    abstentions   the partitions in which an acceptor must not vote, having lost its records

Prepare, Accept and Commit are a round's three *trips*. A *look* is a read with ballot 0, which
takes one trip and writes nothing. `open_proposals` is not part of a round: it tells the
collector which values may still be chosen.

A proposal is the key's whole next copy, so there is no log. A round that finds an earlier
round's unfinished proposal simply builds on it.

Sources: Rystsov, "CASPaxos: Replicated State Machines without logs" (2018); Lamport, "Paxos Made
Simple" (2001). The commit is that of Cassandra's lightweight transactions.
"""
