"""cluster.ini: the nodes, masters and workers of a cluster, their hosts, and the store's settings.

`load` reads the file into frozen dataclasses and checks it, so no other code has to. It raises
`ConfigError` with the file, the line and the key of a mistake.

Read `model.py` first for the dataclasses, and then `keys.py` for the table of settings.
"""

from dynamo.config.keys import KEYS as KEYS
from dynamo.config.loading import load as load
from dynamo.config.model import ClusterConfig as ClusterConfig
from dynamo.config.model import GatewayConfig as GatewayConfig
from dynamo.config.model import HostConfig as HostConfig
from dynamo.config.model import LimitsConfig as LimitsConfig
from dynamo.config.model import MasterConfig as MasterConfig
from dynamo.config.model import NodeConfig as NodeConfig
from dynamo.config.model import WorkerConfig as WorkerConfig

ENVIRONMENT = "DYNAMO_CONFIG"
"""The environment variable that names the configuration file."""
