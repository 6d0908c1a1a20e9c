import { expect } from "chai";
import { fieldError, TswarmError, throwIfInvalid } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { Network, NetworkSpec, type ServiceSpec } from "#proto/gen/types.ts";
import { flagsOf } from "#specs/settings/flags.ts";
import type { Cli } from "#tsctl/cli.ts";
import { flagOf, withFlagNames } from "#tsctl/flags/field-names.ts";
import { makeProgram } from "#tsctl/program.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

/** The paths of all fields that are set in a request, such as `task.container.env.A`. */
const fieldsOf = (value: unknown, path = ""): Map<string, unknown> => {
  if (typeof value !== "object" || value === null) return new Map(value ? [[path, value]] : []);
  const at = (key: string): string => (Array.isArray(value) ? `${path}[${key}]` : path === "" ? key : `${path}.${key}`);
  return new Map(Object.entries(value).flatMap(([key, item]) => [...fieldsOf(item, at(key))]));
};

/** Each command with its required arguments. */
const COMMANDS: Readonly<Record<string, { readonly before: string; readonly after: string }>> = {
  "service create": { before: "-d --name web", after: "i" },
  "service update": { before: "-d", after: "web" },
  run: { before: "-d --network back", after: "i" },
  "network create": { before: "--subnet 10.9.0.0/24", after: "back" },
  "network update": { before: "--subnet-add 10.9.0.0/24", after: "back" },
  "network connect": { before: "", after: "back web.1" },
  "secret create": { before: "", after: "key key.txt" },
  "config create": { before: "", after: "key key.txt" },
  "node update": { before: "--availability drain --label-add x=y", after: "node-1" },
};

/** A value for each flag that is not a setting. A new flag also needs its field in field-names.ts. */
const VALUES: Readonly<Record<string, string>> = {
  "--accept-host": "192.0.2.77",
  "--alias": "db",
  "--site": "home",
  "--public-addr": "203.0.113.7",
  "--aux-address": "r=10.9.0.7",
  "--availability": "pause",
  "--config-from": "template",
  "--cpu-quota": "50000",
  "--deadline": "10m",
  "--policy-default": "deny",
  "--policy-rm": "all",
  "--domainname": "example.org",
  "--driver": "bridge",
  "--driver-opt": "com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1",
  "--gateway": "10.9.0.1",
  "--gw-priority": "5",
  "--interface": "eth7",
  "--ip": "10.9.0.5",
  "--ip-range": "10.9.0.128/25",
  "--ip6": "fd00::5",
  "--link-local-ip": "169.254.1.1",
  "--ipam-opt": "a=b",
  "--link": "db:sql",
  "--mac-address": "02:42:00:00:00:01",
  "--name": "other",
  "--network-alias": "db",
  "--node": "node-2",
  "--opt": "a=b",
  "--role": "worker",
  "--restart": "always",
  "--subnet": "10.8.0.0/24",
  "--template-driver": "golang",
  ...Object.fromEntries(
    (["service create", "service update", "run"] as const)
      .flatMap(flagsOf)
      .map(({ long, setting }) => [long, setting.example]),
  ),
};

/** Flags that set the same field as another flag. */
const SAME: Readonly<Record<string, string>> = {
  "--volume": "--mount",
  "--tmpfs": "--mount",
  "--shm-size": "--mount",
  "--gpus": "--device",
  "--rm": "--label",
  "--cpu-quota": "--cpus",
  "--domainname": "--sysctl",
  "--no-healthcheck": "--health-cmd",
};

/** Flags whose values are not sent to the managers, so these never refuse them. */
const LOCAL = new Set([
  "--allow-opening",
  ...["--detach", "--detach-keys", "--quiet", "--help", "--env-file", "--timeout", "--wait", "--with-registry-auth"],
  ...["--attach", "--sig-proxy", "--cidfile", "--label-file", "--platform", "--publish-all", "--volumes-from"],
  ...["--cpu-period", "--move-volumes", "--allow-downtime", "node update --force"],
  // These flags support only their default value.
  ...["--mode", "--scope", "--ipam-driver", "--ipv4"],
]);

describe("names of flags in errors", () => {
  /** The paths of the fields that the command sends to the managers. */
  const sent = async (command: string, more: readonly string[]): Promise<Map<string, unknown>> => {
    const cluster = new FakeCluster();
    await tsctl(cluster, "service create -d --name web i".split(" "));
    let request: unknown;
    const keep = (what: unknown) => {
      request = what;
      throw new TswarmError("conflict", "that is enough");
    };
    const network = Network.fromPartial({ id: "n", spec: NetworkSpec.fromPartial({ annotations: { name: "back" } }) });
    const control = fakeControl({
      createService: async ({ spec }: { spec: ServiceSpec }) => keep(spec),
      updateService: async ({ spec, rollback }: { spec: ServiceSpec; rollback: boolean }) =>
        keep(rollback ? { rollback } : spec),
      runContainer: async ({ spec, ...rest }: { spec: unknown }) => keep({ ...rest, task: spec }),
      getNetwork: async () => ({ view: { network } }),
      createNetwork: async ({ spec }: { spec: unknown }) => keep(spec),
      updateNetwork: async ({ spec }: { spec: unknown }) => keep(spec),
      connectNetwork: async ({ config }: { config: unknown }) => keep(config),
      createFile: async ({ spec }: { spec: unknown }) => keep(spec),
      updateNode: async ({ spec, ...rest }: { spec: object }) => keep({ ...rest, ...spec }),
      doctor: () => [],
    });
    const { before, after } = COMMANDS[command]!;
    const line = [...command.split(" "), ...before.split(" "), ...more, ...after.split(" ")].filter((w) => w !== "");
    const { err } = await tsctl(cluster, line, { control, files: { "key.txt": "k" } });
    expect(err, line.join(" ")).to.equal("tsctl: that is enough\n");
    return fieldsOf(request);
  };

  for (const command of Object.keys(COMMANDS))
    it(`${command}: errors name the flag whose value is refused`, async () => {
      const words = command.split(" ");
      let verb = makeProgram({} as Cli, words);
      for (const word of words) verb = verb.commands.find((c) => c.name() === word)!;
      const without = await sent(command, []);
      const flags = verb.options.filter((o) => !o.hidden && !o.negate && !o.long!.endsWith("-rm"));
      expect(flags).not.to.have.length(0);
      for (const { long, required } of flags) {
        const flag = long!;
        if (LOCAL.has(flag) || LOCAL.has(`${command} ${flag}`)) continue;
        const value = VALUES[flag] ?? VALUES[flag.replace(/-add$/, "")];
        if (required) expect(value, `${flag} needs a value in VALUES`).to.be.a("string");
        const withFlag = await sent(command, required ? [flag, value!] : [flag]);
        const changed = [...withFlag].filter(([field, now]) => without.get(field) !== now).map(([field]) => field);
        const named = changed.map((field) => flagOf(command, field));
        expect(named, `${command} ${flag} sets ${changed}`).to.include(SAME[flag] ?? flag);
      }
    });

  it("replaces fields in messages with one or several problems", () => {
    const one = fieldError("invalid", "annotations.name", "it is empty", "Give a name");
    expect(withFlagNames(one, "service create").message).to.equal("--name: it is empty. Give a name.");
    for (const command of ["network create", "secret create", "config create"])
      expect(withFlagNames(one, command).message).to.equal("NAME: it is empty. Give a name.");
    const issues = [1, 0].map((i) => ({
      field: `task.placement.constraints[${i}]`,
      reason: `"${i}" is $& none`,
      remedy: "x",
    }));
    try {
      throwIfInvalid("The service", issues);
    } catch (error) {
      const { message } = withFlagNames(error as TswarmError, "service update");
      expect(message).to.equal(
        'The service has 2 problems:\n--constraint-add: "1" is $& none. x.\n--constraint-add: "0" is $& none. x.',
      );
    }
  });

  it("leaves other fields unchanged", () => {
    expect(flagOf("service update", "service")).to.equal("service");
    expect(flagOf("stack deploy", "ports[0].published")).to.equal("ports[0].published");
  });
});

describe("errors about a whole policy", () => {
  it("name its flags", () => {
    for (const command of ["run", "service create"])
      expect(flagOf(command, "task.policy")).to.equal("--allow-from, --allow-to");
    for (const command of ["update", "service update"])
      expect(flagOf(command, "task.policy")).to.equal("--allow-from-add, --allow-to-add");
  });
});

describe("errors of tsctl update", () => {
  it("name the flag", async () => {
    const updateContainer = () => Promise.reject(fieldError("invalid", "task.egressBits", "it is low", "Raise it"));
    const args = ["update", "--limit-egress", "1kbit", "c"];
    const { err } = await tsctl(new FakeCluster(), args, { control: fakeControl({ updateContainer }) });
    expect(err).to.contain("--limit-egress: it is low");
  });
});
