"""The calls between the global server and the regional ones. Workers call `ParameterServerApi` of their region."""

from distopt.launchers.ray.protocol import JournalPosition, Report, ServerApi
from distopt.launchers.ray.remote import message_call, remote_call, state_call
from distopt.records import Checkpoint
from distopt.rules import Reply
from distopt.training.server.messages import Delivery


def name_region_server(region: int) -> str:
    """Return what errors call the server of a region."""
    return f"the server of region {region}"


class GlobalServerApi(ServerApi):
    """What regional servers, and the driver, ask of the global server."""

    @message_call
    def deliver_commit(self, commit: Delivery) -> None:
        """Take a region's commit, whose `worker` is the region. Its reply comes with `merge_reply` when it is due."""

    @remote_call
    def read_region(self, region: int) -> None:
        """Append what has happened in a region to the global journal."""

    @remote_call
    def read_regions(self) -> None:
        """For the driver: read all regions; raises what went wrong between servers."""

    @remote_call
    def settle(self) -> None:
        """For the driver: wait until no message between servers is under way."""

    @remote_call
    def collect_remainders(self) -> None:
        """For the driver: take, when training is over, what the regions have not sent."""


class RegionApi(ServerApi):
    """What the global server asks of a regional one."""

    @message_call
    def merge_reply(self, sequence: int, reply: Reply) -> None:
        """Adopt the reply to the region's commit with a number."""

    @remote_call
    def fetch_rows(self, position: JournalPosition) -> Report:
        """Return the rows after a position; raises what went wrong with the region's last commit."""

    @remote_call
    def wait_for_commit(self) -> None:
        """Wait until the region's last commit has reached the global server."""

    @remote_call
    def wait_for_states(self) -> None:
        """Wait until the region's workers have kept their states at their last commits."""

    @remote_call
    def pause(self) -> None:
        """Let new commits of workers wait."""

    @state_call
    def copy_state(self) -> Checkpoint:
        """Return the paused server's state."""

    @remote_call
    def resume(self) -> None:
        """Let commits pass again."""

    @message_call
    def commit_remainder(self) -> Delivery:
        """Return, when training is over, a commit of what the global server has not got."""
