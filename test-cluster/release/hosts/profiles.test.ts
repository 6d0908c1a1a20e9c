// Each profile alone, on a manager and a worker. Select one with -g.
import { CLOUD_PROFILES } from "#test-cluster/release/hosts/cloud-profiles.ts";
import { describeHosts } from "#test-cluster/release/hosts/describe-hosts.ts";
import { PROFILES } from "#test-cluster/release/hosts/profiles.ts";

const CLUSTER = { name: "tswprofile", number: 171 };

describeHosts("a host without a profile", { ...CLUSTER, profiles: [[], []] });
for (const profile of [...PROFILES, ...CLOUD_PROFILES])
  describeHosts(`a host with ${profile.name}`, { ...CLUSTER, profiles: [[profile], [profile]] });
