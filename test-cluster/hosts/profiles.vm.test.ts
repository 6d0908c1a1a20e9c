// The profiles that need a kernel of their own. The worker has none, so the grid runs on Debian's kernel with IPv6 too.
import { describeHosts } from "#test-cluster/hosts/describe-hosts.ts";
import { ipv6OffAtBoot } from "#test-cluster/hosts/profiles.ts";
import { scaleTimeout } from "#test-cluster/netns/cluster.ts";

describe("virtual machines", function () {
  this.timeout(scaleTimeout(150_000));
  describeHosts(`a host with ${ipv6OffAtBoot.name}`, {
    name: "tswbooted",
    number: 189,
    profiles: [[ipv6OffAtBoot], []],
  });
});
