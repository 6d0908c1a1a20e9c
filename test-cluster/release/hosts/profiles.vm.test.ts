// The profiles that need a kernel of their own. The worker has none, so the grid runs on Debian's kernel with IPv6 too.

import { scaleTimeout } from "#test-cluster/harness/namespaces/cluster.ts";
import { describeHosts } from "#test-cluster/release/hosts/describe-hosts.ts";
import { ipv6OffAtBoot } from "#test-cluster/release/hosts/profiles.ts";

describe("virtual machines", function () {
  this.timeout(scaleTimeout(150_000));
  describeHosts(`a host with ${ipv6OffAtBoot.name}`, {
    name: "tswbooted",
    number: 189,
    profiles: [[ipv6OffAtBoot], []],
  });
});
