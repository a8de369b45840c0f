"""One worker over several actors, its *team*: `launcher.actors_per_worker`.

All actors of a team run the same worker loop, and JAX's collectives join their programs. The first one is the *leader*:
it alone exchanges with the server and is asked for evaluations, and it tells the *followers* what it has learnt.

| module | job |
|---|---|
| `members` | what leader and followers call in the worker loop, and the team of one actor |
| `mailbox` | their messages, over Ray |
| `turns` | the order in which all of them start programs |
| `spanning` | arrays whose shards lie in several processes |
"""
