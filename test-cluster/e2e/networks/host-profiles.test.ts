// One cluster whose nodes have different host profiles. `make verify-release` tests each profile alone, and further ones.
import { describeHosts } from "#test-cluster/release/hosts/describe-hosts.ts";
import {
  docker,
  ipv6Off,
  nftables,
  privateNetwork,
  proxy,
  severalLinks,
  tailscale,
  ufw,
} from "#test-cluster/release/hosts/profiles.ts";

describeHosts("a cluster of hosts with different profiles", {
  name: "tswmixed",
  number: 172,
  profiles: [
    [ufw, severalLinks],
    [docker, tailscale],
    [nftables, ipv6Off, privateNetwork, proxy],
  ],
});
