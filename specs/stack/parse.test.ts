// biome-ignore-all lint/suspicious/noTemplateCurlyInString: stack files have variables with this syntax
import { readFileSync } from "node:fs";
import { expect } from "chai";
import * as fc from "fast-check";
import { TswarmError } from "#base/errors.ts";
import {
  EndpointMode,
  FailureAction,
  Mount,
  NetworkAttachmentConfig,
  NetworkSpec,
  PortMode,
  PortProtocol,
  PullPolicy,
  RestartCondition,
  ServiceMode,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

/** Without columns, which one test checks for all. */
const refusals = (yaml: string, env: Record<string, string> = {}): string[] => {
  try {
    parseStack(yaml, { name: "s", env });
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    expect(error.code).to.equal("invalid");
    return error.issues.map((i) => `${i.field.replace(/, column \d+/, "")}: ${i.reason}`);
  }
  return [];
};
const attached = NetworkAttachmentConfig.fromPartial;
const service = (lines: string) => `services:\n  a:\n    image: i\n${lines.replace(/^/gm, "    ")}\n`;

describe("parseStack", () => {
  for (const [what, yaml, reason] of [
    ["an alias without an anchor", "services: *a\n", "line 1: there is no anchor &a before it"],
    ["an anchor that contains itself", "services: &a {b: *a}\n", "the anchor &a contains itself"],
    ["unclosed brackets", `services: ${"[".repeat(20_000)}`, "line 1: "],
  ] as const)
    it(`refuses ${what}`, () => expect(refusals(yaml).join("\n")).to.contain(reason));

  it("names the line and the column of problems", () => {
    const yaml = "services:\n  a:\n    imagee: i\n    ports: [80, { target: http }]\n";
    const issuesOf = (text: string) => {
      try {
        parseStack(text, { name: "s", env: {} });
      } catch (error) {
        return TswarmError.from(error).issues.map(({ field }) => field);
      }
      return [];
    };
    expect(issuesOf(yaml)).to.deep.equal([
      "services.a.image, line 2, column 3",
      "services.a.imagee, line 3, column 5",
      "services.a.ports[1].target, line 4, column 19",
    ]);
    expect(issuesOf("services:\n  a: ]")).to.deep.equal(["line 2, column 6"]);
  });

  it("reads the example stack", () => {
    const yaml = readFileSync(new URL("../../deploy/stacks/demo.yaml", import.meta.url), "utf8");
    const stack = parseStack(yaml, { name: "demo" });
    expect(stack.networks.map((n) => [n.annotations?.name, n.driver, n.ipv4])).to.deep.equal([
      ["demo_backend", "overlay", true],
    ]);
    expect(
      stack.services.map((s) => [
        s.annotations?.name,
        s.task?.container?.image,
        s.replicas,
        s.task?.container?.args[0],
        s.task?.networks,
      ]),
    ).to.deep.equal([
      ["demo_web", "localhost/web:1", 3, undefined, [attached({ target: "demo_backend", aliases: ["web"] })]],
      ["demo_cache", "localhost/cache:1", 1, undefined, [attached({ target: "demo_backend", aliases: ["cache"] })]],
      ["demo_client", "localhost/tools:1", 3, "sh", [attached({ target: "demo_backend", aliases: ["client"] })]],
    ]);
  });

  it("reads every supported key", () => {
    const { networks, services } = parseStack(
      `
version: "3.8"
name: ignored-when-given
x-common: &common { anything: [goes] }
x-env: &env { LEVEL: info, DEBUG: }
services:
  db:
    image: "localhost/db:\${TAG:-7}"
    command: run --name 'a b'
    entrypoint: [/bin/start, -v]
    environment: { <<: *env, PORT: 5432, FROM: }
    networks:
      front: { aliases: [database, db] }
      old:
    hostname: h
    labels: [tier=data]
    stop_grace_period: 1m30s
    stop_signal: SIGINT
    working_dir: /srv
    user: "1000:1000"
    read_only: true
    init: true
    tty: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    sysctls: { net.core.somaxconn: 1024 }
    extra_hosts: ["a:10.0.0.1", "b=10.0.0.2", "c=[fd00::1]"]
    dns: 10.0.0.53
    dns_search: [example.org]
    dns_opt: [ndots:1]
    x-note: mine
    deploy:
      mode: replicated
      replicas: \${N:-2}
      endpoint_mode: dnsrr
      labels: { team: core }
      resources:
        limits: { cpus: "0.50", memory: 64M, pids: 100 }
        reservations: { cpus: 0.25, memory: 32m }
      restart_policy: { condition: on-failure, delay: 1s, max_attempts: 3, window: 2m }
      update_config: { parallelism: 0, delay: 10s, failure_action: rollback, monitor: 500ms, max_failure_ratio: 0.1, order: start-first }
      rollback_config: { parallelism: 2 }
      placement:
        constraints: ["node.role==worker"]
        preferences: [{ spread: node.labels.dc }]
        max_replicas_per_node: 1
networks:
  front:
    driver: overlay
    driver_opts: { mtu: 1400 }
    attachable: true
    internal: true
    enable_ipv6: true
    labels: { a: b }
    ipam: { driver: default, config: [{ subnet: 10.9.0.0/24, gateway: 10.9.0.1, ip_range: 10.9.0.128/25 }, { subnet: "fd00::/64" }] }
  old: { external: true, name: legacy }
`,
      { name: "s", env: { FROM: "outside" } },
    );
    const [s] = services;
    const c = s!.task!.container!;
    expect(c).to.deep.include({
      image: "localhost/db:7",
      args: ["run", "--name", "a b"],
      command: ["/bin/start", "-v"],
      env: { LEVEL: "info", PORT: "5432", FROM: "outside" },
      hostname: "h",
      labels: { tier: "data", "com.docker.stack.namespace": "s" },
      stopGraceMs: 90_000,
      stopSignal: "SIGINT",
      dir: "/srv",
      user: "1000:1000",
      readOnly: true,
      init: true,
      tty: true,
      capAdd: ["NET_ADMIN"],
      capDrop: ["ALL"],
      sysctls: { "net.core.somaxconn": "1024" },
      hosts: ["a:10.0.0.1", "b:10.0.0.2", "c:fd00::1"],
      dns: ["10.0.0.53"],
      dnsSearch: ["example.org"],
      dnsOptions: ["ndots:1"],
    });
    expect(s).to.deep.include({
      annotations: { name: "s_db", labels: { team: "core", "com.docker.stack.namespace": "s" } },
      replicas: 2,
      endpointMode: EndpointMode.DNSRR,
      update: {
        parallelism: 0,
        delayMs: 10_000,
        failureAction: FailureAction.FAILURE_ROLLBACK,
        monitorMs: 500,
        maxFailureRatio: 0.1,
        order: UpdateOrder.START_FIRST,
      },
      rollback: {
        parallelism: 2,
        delayMs: 0,
        failureAction: FailureAction.FAILURE_ACTION_UNSPECIFIED,
        monitorMs: 5_000,
        maxFailureRatio: 0,
        order: UpdateOrder.UPDATE_ORDER_UNSPECIFIED,
      },
    });
    expect(s!.task).to.deep.include({
      limits: { nanoCpus: 5e8, memoryBytes: 64 << 20, pids: 100, generic: [] },
      reservations: { nanoCpus: 2.5e8, memoryBytes: 32 << 20, pids: 0, generic: [] },
      restart: { condition: RestartCondition.RESTART_ON_FAILURE, delayMs: 1_000, maxAttempts: 3, windowMs: 120_000 },
      placement: {
        constraints: ["node.role==worker"],
        spread: ["node.labels.dc"],
        maxReplicasPerNode: 1,
        avoid: [],
        platforms: [],
      },
      networks: [
        attached({ target: "s_front", aliases: ["db", "database", "h"] }),
        attached({ target: "legacy", aliases: ["db", "h"] }),
      ],
    });
    expect(networks).to.deep.equal([
      NetworkSpec.fromPartial({
        annotations: { name: "s_front", labels: { a: "b", "com.docker.stack.namespace": "s" } },
        driver: "overlay",
        options: { mtu: "1400" },
        internal: true,
        attachable: true,
        ipv4: true,
        ipv6: true,
        ipam: [
          { subnet: "10.9.0.0/24", range: "10.9.0.128/25", gateway: "10.9.0.1", reserved: {} },
          { subnet: "fd00::/64", range: "", gateway: "", reserved: {} },
        ],
      }),
    ]);
  });

  it("adds the default network only if a service specifies no network", () => {
    const { networks, services } = parseStack("services: { a: { image: i }, b: { image: j } }", { name: "s" });
    expect(networks.map((n) => n.annotations?.name)).to.deep.equal(["s_default"]);
    expect(services[1]!.task!.networks).to.deep.equal([attached({ target: "s_default", aliases: ["b"] })]);
    const other = "services: { a: { image: i, networks: [n] } }\nnetworks: { n: { external: true } }";
    expect(parseStack(other, { name: "s" }).networks).to.deep.equal([]);
  });

  it("reads ports in the short and the long syntax", () => {
    const text = service(`
ports:
  - 80
  - "8080:80/udp"
  - 127.0.0.1:9000-9001:90-91
  - { target: 443, published: "8443", protocol: sctp, mode: host, host_ip: "::1", name: https }
  - { target: 70, published: 7000-7001 }
  - { target: 60-61 }
  - { target: 50, published: 5000 }`);
    const { ports } = parseStack(text, { name: "s" }).services[0]!;
    const port = (published: number, target: number, more = {}) => ({
      name: "",
      protocol: PortProtocol.TCP,
      mode: PortMode.INGRESS,
      hostIp: "",
      target,
      published,
      ...more,
    });
    expect(ports).to.deep.equal([
      port(0, 80),
      port(8080, 80, { protocol: PortProtocol.UDP }),
      port(9000, 90, { hostIp: "127.0.0.1" }),
      port(9001, 91, { hostIp: "127.0.0.1" }),
      port(8443, 443, { name: "https", protocol: PortProtocol.SCTP, mode: PortMode.HOST, hostIp: "::1" }),
      port(7000, 70),
      port(7001, 70),
      port(0, 60),
      port(0, 61),
      port(5000, 50),
    ]);
  });

  it("reads mounts in the short and the long syntax, and tmpfs", () => {
    const text = service(`
volumes:
  - /srv/data:/data
  - ./conf:/etc/app:ro,z
  - ../shared/./x:/x
  - ~/home:/home
  - "/{{.Node.Hostname}}:/by-node"
  - { type: bind, source: ./long, target: /long, read_only: true, consistency: cached, bind: { create_host_path: true } }
  - { type: tmpfs, target: /t, tmpfs: { size: 1m, mode: 01770 } }
tmpfs: [/run, "/cache:size=64m,mode=755,exec,uid=1000"]`);
    const { services, warnings } = parseStack(text, { name: "s", env: { HOME: "/root" }, directory: "/stacks/shop" });
    const bind = (source: string, target: string, readOnly = false) =>
      Mount.fromPartial({ type: "bind", source, target, readOnly });
    const memory = (target: string, tmpfsSizeBytes = 0, tmpfsOptions = "") =>
      Mount.fromPartial({ type: "tmpfs", target, tmpfsSizeBytes, tmpfsOptions });
    expect(services[0]!.task!.container!.mounts).to.deep.equal([
      bind("/srv/data", "/data"),
      bind("/stacks/shop/conf", "/etc/app", true),
      bind("/stacks/shared/x", "/x"),
      bind("/root/home", "/home"),
      bind("/{{.Node.Hostname}}", "/by-node"),
      { ...bind("/stacks/shop/long", "/long", true), createSource: true },
      memory("/t", 1 << 20, "mode=1770"),
      memory("/run"),
      memory("/cache", 64 << 20, "mode=755,exec,uid=1000"),
    ]);
    expect(warnings).to.deep.equal([
      "Ignoring unsupported options: consistency",
      "Bind mounts use paths of this machine: ~/home. Nodes without them reject the tasks",
    ]);
    const one = parseStack(service("tmpfs: /run"), { name: "s" }).services[0]!.task!.container!.mounts;
    expect(one).to.deep.equal([memory("/run")]);
  });

  it("reads variables from env_file, which have less weight than environment", () => {
    const files: Record<string, string> = { "/stacks/.env": "A=1\nB=1\nC\nD", "/etc/b.env": "B=2\n# comment" };
    const readFile = (path: string): Buffer => {
      if (path === "/etc/shadow") throw new Error("permission denied");
      if (!Object.hasOwn(files, path)) throw Object.assign(new Error("no such file"), { code: "ENOENT" });
      return Buffer.from(files[path]!);
    };
    const options = { name: "s", env: { C: "3" }, directory: "/stacks", readFile };
    const env = (lines: string) => parseStack(service(lines), options).services[0]!.task!.container!.env;
    expect(env("env_file: .env")).to.deep.equal({ A: "1", B: "1", C: "3" });
    expect(env("env_file: [.env, /etc/b.env]\nenvironment: { A: own }")).to.deep.equal({ A: "own", B: "2", C: "3" });
    expect(env("env_file: [{ path: none, required: false }]")).to.deep.equal({});
    files["/quoted"] = `A="b c"\nB='d'\nC=e "f"`;
    expect(env("env_file: /quoted")).to.deep.equal({ A: "b c", B: "d", C: 'e "f"' });
    expect(env("env_file: [{ path: /quoted, format: raw }]").A).to.equal('"b c"');
    files["/compose"] = 'export A=1 # comment\nB="-----BEGIN\nMII=\n-----END"\nC=http://${A}/$C/$D\nD';
    expect(env("env_file: /compose")).to.deep.equal({ A: "1", B: "-----BEGIN\nMII=\n-----END", C: "http://1/3/$D" });
    expect(() => env("env_file: none")).to.throw(`can't read "/stacks/none": no such file`);
    expect(() => env("env_file: [{ path: /etc/shadow, required: false }]")).to.throw("permission denied");
    files["/stacks/.env"] = "A B=1";
    expect(() => env("env_file: .env")).to.throw(".env, line 1: it has no valid name");
  });

  it("reads labels from label_file, which have less weight than labels", () => {
    const readFile = (path: string) => Buffer.from(path === "/stacks/app.labels" ? "a=1\nb=1" : "b=2\nc=2");
    const text = service("label_file: [app.labels, /etc/more]\nlabels: { c: own }");
    const { labels } = parseStack(text, { name: "s", directory: "/stacks", readFile }).services[0]!.task!.container!;
    expect(labels).to.include({ a: "1", b: "2", c: "own" });
  });

  it("reads secrets and configs", () => {
    const text = `${service("secrets: [key, { source: old, target: tls.key, uid: 1000, mode: 0400 }]\nconfigs: [{ source: nginx, target: /etc/nginx.conf, x-signal: HUP }]")}
secrets:
  key: { file: ./key.pem, labels: { a: b } }
  old: { external: true, name: shared }
configs:
  nginx: { content: "worker_processes 1;" }
  motd: { environment: MOTD }`;
    const readFile = (path: string) => Buffer.from(path.endsWith(".env") ? "" : `content of ${path}`);
    const stack = parseStack(text, { name: "s", directory: "/stacks", env: { MOTD: "hi" }, readFile });
    const { secrets, configs } = stack.services[0]!.task!.container!;
    const reference = { id: "", uid: 0, gid: 0, mode: 0o444, signal: "" };
    expect(secrets).to.deep.equal([
      { ...reference, name: "s_key", target: "key" },
      { ...reference, name: "shared", target: "tls.key", uid: 1000, mode: 0o400 },
    ]);
    expect(configs).to.deep.equal([{ ...reference, name: "s_nginx", target: "/etc/nginx.conf", signal: "HUP" }]);
    expect(stack.files.map(({ annotations, secret, data }) => [annotations, secret, data.toString()])).to.deep.equal([
      [{ name: "s_key", labels: { a: "b" } }, true, "content of /stacks/key.pem"],
      [{ name: "s_nginx", labels: {} }, false, "worker_processes 1;"],
      [{ name: "s_motd", labels: {} }, false, "hi"],
    ]);
    const lines = "secrets: [none]\nconfigs: [{ source: empty, mode: 0999 }]";
    expect(refusals(`${service(lines)}\nconfigs: { empty: { labels: { a: b } } }`)).to.deep.equal([
      'services.a.secrets[0], line 4: "none" is not defined in this file',
      'services.a.configs[0].mode, line 5: "0999" is not a file mode',
      "configs.empty, line 7: has no content",
    ]);
  });

  it("reads file modes without a leading zero as decimal numbers, as Docker does", () => {
    const read = (mode: string) => {
      const lines = `secrets: [{ source: key, mode: ${mode} }]`;
      const yaml = `${service(lines)}\nsecrets: { key: { external: true } }`;
      const { services, warnings } = parseStack(yaml, { name: "s" });
      return [services[0]!.task!.container!.secrets[0]!.mode, ...warnings];
    };
    const warning = (mode: string, octal: string) =>
      `services.a.secrets[0].mode ${mode} is a decimal number, and means ${octal} in octal. Octal numbers begin with 0`;
    expect(read("256")).to.deep.equal([0o400, warning("256", "0400")]);
    expect(read("400")).to.deep.equal([0o620, warning("400", "0620")]);
    expect(read("0o400")).to.deep.equal([0o400]);
  });

  it("accepts what Docker accepts, with the same meaning", () => {
    const container = (lines: string) => parseStack(service(lines), { name: "s" }).services[0]!.task!;
    expect(container("environment: ['A B = c', A=b]").container!.env).to.deep.equal({ "A B ": " c", A: "b" });
    for (const condition of ["always", "unless-stopped"])
      expect(container(`deploy: { restart_policy: { condition: ${condition} } }`).restart!.condition).to.equal(
        RestartCondition.RESTART_ANY,
      );
  });

  it("warns of values that have no effect in Docker", () => {
    const lines = `deploy: { resources: { reservations: { generic_resources: [{ discrete_resource_spec: { kind: gpu, value: 0 } }] } } }`;
    const { services, warnings } = parseStack(service(lines), { name: "s" });
    expect(services[0]!.task!.reservations?.generic ?? []).to.deep.equal([]);
    expect(warnings).to.have.lengthOf(1);
  });

  it("names characters that look like spaces in invalid YAML", () => {
    const message = (yaml: string) => () => parseStack(yaml, { name: "s" });
    expect(message("services:\n  a:\n\timage: i\n    init: true")).to.throw(
      "Line 3 is indented with a tab. Use spaces.",
    );
    expect(message("services:\n  a:\n    image:\u00a0i\n    init: true")).to.throw("Line 3 has a no-break space");
  });

  it("accepts modes in any case", () => {
    const { services } = parseStack(service("deploy: { mode: Global }"), { name: "s" });
    expect(services[0]).to.include({ serviceMode: ServiceMode.GLOBAL, replicas: 0 });
  });

  it("reads the propagation of bind mounts", () => {
    const mounts = '"/:/host:ro,rslave", { type: bind, source: /a, target: /b, bind: { propagation: shared } }';
    const { services } = parseStack(service(`volumes: [${mounts}]`), { name: "s" });
    expect(services[0]!.task!.container!.mounts).to.containSubset([
      { source: "/", target: "/host", readOnly: true, propagation: "rslave" },
      { source: "/a", target: "/b", propagation: "shared" },
    ]);
  });

  it("gives volumes the names that they have on the nodes", () => {
    const text = `${service("volumes: [a:/a, b:/b:ro, /c, { type: volume, source: old, target: /d, volume: { nocopy: true, subpath: sub } }]")}
volumes:
  a: { driver_opts: { type: nfs, device: ":/x", o: "addr=10.0.0.5" }, labels: [a=b] }
  b: { name: shared, driver: local }
  old: { external: true }`;
    const label = { "com.docker.stack.namespace": "s" };
    const volume = (source: string, target: string, more = {}) =>
      Mount.fromPartial({ type: "volume", source, target, ...more });
    expect(parseStack(text, { name: "s" }).services[0]!.task!.container!.mounts).to.deep.equal([
      volume("s_a", "/a", {
        driverOpts: { type: "nfs", device: ":/x", o: "addr=10.0.0.5" },
        labels: { a: "b", ...label },
      }),
      volume("shared", "/b", { readOnly: true, labels: label }),
      volume("", "/c"),
      volume("old", "/d", { noCopy: true, subpath: "sub" }),
    ]);
  });

  it("mounts images", () => {
    const mounts = (fields: string) =>
      service(`volumes:\n  - { type: image, source: localhost/web:1, target: /web${fields} }`);
    const [a] = parseStack(mounts(", image: { subpath: srv/www }"), { name: "s" }).services;
    expect(a!.task!.container!.mounts).to.deep.equal([
      Mount.fromPartial({ type: "image", source: "localhost/web:1", target: "/web", subpath: "srv/www" }),
    ]);
    expect(refusals(mounts(", image: { subpath: ../etc }"))).to.deep.equal([
      "services.a.volumes[0].subpath, line 5: ../etc may lead out of the image",
    ]);
    expect(refusals(service("volumes: [{ type: image, target: /web }]"))).to.deep.equal([
      "services.a.volumes[0].source, line 4: it is empty",
    ]);
  });

  it("names the places of invalid mounts", () => {
    const lines = `
volumes:
  - data:/data
  - /data
  - /a:b:ro
  - { type: volume, source: data, target: /data }
  - { source: /a, target: /b, volume: { nocopy: true } }
  - { type: bind, source: /a }
  - { type: tmpfs, target: /t, tmpfs: { size: much } }
tmpfs: run`;
    expect(refusals(service(lines))).to.deep.equal([
      'services.a.volumes[0], line 6: volume "data" is not defined in this file',
      'services.a.volumes[2], line 8: "/a:b:ro" is not a mount',
      'services.a.volumes[3], line 9: volume "data" is not defined in this file',
      "services.a.volumes[4].type, line 10: is missing",
      "services.a.volumes[5].target, line 11: is missing",
      'services.a.volumes[6].tmpfs.size, line 12: "much" is not a size',
      'services.a.tmpfs, line 13: "run" has no absolute target',
    ]);
    expect(refusals(`${service("volumes: [v:/a]")}\nvolumes: { v: { driver_opts: { device: /x } } }`)).to.deep.equal([
      "services.a.volumes[0], line 4: the option type is missing",
    ]);
    // Errors of the spec name the right key, although volumes and tmpfs fill the same list.
    expect(refusals(service("volumes: [/a:/t, /a:/u]\ntmpfs:\n  - /x\n  - /t"))).to.deep.equal([
      "services.a.tmpfs[1], line 7: /t is used by two mounts",
    ]);
  });

  it("reads all settings of an attachment, and the drain timeout", () => {
    const text = `${service(`
x-drain-timeout: 1m
networks:
  front:
    aliases: [www]
    ipv4_address: 10.0.0.10-10.0.0.12
    ipv6_address: ["fd00::1", "fd00::5"]
    mac_address: 02:42:0a:00:00:05
    interface_name: front0
    gw_priority: -2
    driver_opts: { com.docker.network.endpoint.sysctls: "net.ipv4.conf.IFNAME.log_martians=1,net.ipv6.conf.IFNAME.mtu=1300" }
  back: { gw_priority: 1, driver_opts: { com.docker.network.endpoint.ifname: back0 } }`)}networks: { front: , back: }`;
    const { task } = parseStack(text, { name: "s" }).services[0]!;
    expect(task!.drainMs).to.equal(60_000);
    expect(task!.networks).to.deep.equal([
      attached({
        target: "s_front",
        aliases: ["a", "www"],
        ipv4: ["10.0.0.10", "10.0.0.11", "10.0.0.12"],
        ipv6: ["fd00::1", "fd00::5"],
        mac: "02:42:0a:00:00:05",
        interfaceName: "front0",
        gatewayPriority: -2,
        sysctls: { "net.ipv4.conf.IFNAME.log_martians": "1", "net.ipv6.conf.IFNAME.mtu": "1300" },
      }),
      attached({ target: "s_back", aliases: ["a"], gatewayPriority: 1, interfaceName: "back0" }),
    ]);
    expect(parseStack(service("user: x"), { name: "s" }).services[0]!.task!.drainMs).to.equal(undefined);
  });

  it("names the places of invalid ports and attachments", () => {
    const lines = `
x-drain-timeout: soon
ports:
  - http
  - 80:80/icmp
  - { published: 80 }
  - { target: 80, published: web, protocol: TCP }
  - { target: 80-81, published: 80-82 }
networks:
  default:
    ipv4_address: nowhere
    ipv6_address: [fd00::2-fd00::1]
    gw_priority: first
    driver_opts: { speed: fast }`;
    expect(refusals(`${service(lines)}networks: { default: }`)).to.deep.equal([
      'services.a.x-drain-timeout, line 5: "soon" is not a duration',
      'services.a.ports[0], line 7: "http" is not a port',
      'services.a.ports[1], line 8: "icmp" in "80:80/icmp" is not a protocol',
      "services.a.ports[2].target, line 9: is missing",
      'services.a.ports[3].published, line 10: "web" is not a port',
      "services.a.ports[4], line 11: the ranges of published and target have different sizes",
      'services.a.networks.default.ipv4_address, line 14: "nowhere" is not an address',
      'services.a.networks.default.ipv6_address, line 15: "fd00::2-fd00::1" is not an address',
      'services.a.networks.default.gw_priority, line 16: "first" is not a whole number',
      "services.a.networks.default.driver_opts.speed, line 17: is not supported",
    ]);
  });

  it("uses the name in the file if none is given", () => {
    expect(parseStack("name: x\nservices: { a: { image: i } }", { name: "" }).services[0]!.annotations!.name).to.equal(
      "x_a",
    );
    expect(() => parseStack("services: { a: { image: i } }", { name: "" })).to.throw("the stack has no name");
    expect(() => parseStack("services: { a: { image: i } }", { name: "Bad!" })).to.throw(
      "not a valid name for a stack",
    );
  });

  for (const key of ["models", "provider"]) {
    it(`refuses ${key}, but not an empty one`, () => {
      expect(refusals(service(`${key}: [x]`))).to.deep.equal([`services.a.${key}, line 4: is not supported`]);
      for (const nothing of ["", "[]", "{}"]) expect(refusals(service(`${key}: ${nothing}`))).to.deep.equal([]);
    });
  }

  it("reads when images are pulled: never, if the file says how to build them and gives no name", () => {
    const { PULL_ALWAYS, PULL_MISSING, PULL_NEVER } = PullPolicy;
    const text = `services:
  a: { image: i, pull_policy: always }
  b: { image: i, pull_policy: if_not_present }
  c: { build: . }
  d: { build: ., image: i }
  e: { image: i, pull_policy: every_2d12h }`;
    const policies = parseStack(text, { name: "s" }).services.map(({ task }) => task!.container!.pullPolicy);
    expect(policies).to.deep.equal([PULL_ALWAYS, PULL_MISSING, PULL_NEVER, PULL_MISSING, PULL_MISSING]);
  });

  it("reads health checks as a command line, a list, or none", () => {
    const health = (text: string) =>
      parseStack(service(`healthcheck: ${text}`), { name: "s" }).services[0]!.task!.container!.health;
    expect(health("{ test: curl -f localhost || exit 1, interval: 1m30s, start_period: 5s }")).to.deep.include({
      test: ["CMD-SHELL", "curl -f localhost || exit 1"],
      intervalMs: 90_000,
      startPeriodMs: 5_000,
    });
    expect(health('{ test: ["CMD", "curl", "a b"], retries: 5 }')).to.deep.include({
      test: ["CMD", "curl", "a b"],
      retries: 5,
    });
    expect(health('{ test: ["NONE"] }')!.test).to.deep.equal(["NONE"]);
    expect(health("{ disable: true }")!.test).to.deep.equal(["NONE"]);
    expect(health("{ test: check, disable: false }")!.test).to.deep.equal(["CMD-SHELL", "check"]);
    expect(refusals(service("healthcheck: { command: x }"))).to.deep.equal([
      "services.a.healthcheck.command, line 4: is unknown",
    ]);
  });

  it("reads GPUs as CDI devices", () => {
    const gpus = (lines: string) =>
      parseStack(service(lines), { name: "s" }).services[0]!.task!.container!.devices.map(({ source }) => source);
    expect(gpus("gpus: all")).to.deep.equal(["nvidia.com/gpu=all"]);
    expect(gpus("gpus: [{ driver: amd, device_ids: ['3'] }]")).to.deep.equal(["amd.com/gpu=3"]);
    const reserved = (device: string) => gpus(`deploy: { resources: { reservations: { devices: [${device}] } } }`);
    expect(reserved("{ driver: nvidia, count: 2, capabilities: [gpu] }")).to.deep.equal([
      "nvidia.com/gpu=0",
      "nvidia.com/gpu=1",
    ]);
    expect(reserved("{ capabilities: [gpu] }")).to.deep.equal(["nvidia.com/gpu=all"]);
    expect(reserved("{ driver: cdi, device_ids: [vendor.com/net=nic0] }")).to.deep.equal(["vendor.com/net=nic0"]);
    expect(refusals(service("gpus: many"))).to.have.length(1);
  });

  it("lists the keys that are ignored in one warning", () => {
    const lines = `
expose: [80]
links: []
ports: [{ target: 80, app_protocol: http }]
volumes: ["/a:/b:ro,rslave", { type: bind, source: /a, target: /c, bind: { selinux: z } }]
tmpfs: "/run:size=1m"`;
    const { warnings, services } = parseStack(service(lines), { name: "s" });
    expect(warnings).to.deep.equal(["Ignoring unsupported options: app_protocol, expose, selinux"]);
    const { mounts } = services[0]!.task!.container!;
    expect(mounts.map(({ target, readOnly, tmpfsSizeBytes }) => [target, readOnly, tmpfsSizeBytes])).to.deep.equal([
      ["/b", true, 0],
      ["/c", false, 0],
      ["/run", false, 1 << 20],
    ]);
  });

  it("reads hooks", () => {
    const lines = `
post_start:
  - command: chown -R app '/my data'
    user: root
    privileged: true
  - command: [./ready, "a b"]
    working_dir: /app
    environment: [MODE=fast, HOME]
pre_stop: [{ command: ./bye, environment: { A: 1 } }]`;
    const { postStart, preStop } = parseStack(service(lines), { name: "s", env: { HOME: "/me" } }).services[0]!.task!
      .container!;
    expect(postStart).to.deep.equal([
      { command: ["chown", "-R", "app", "/my data"], user: "root", privileged: true, dir: "", env: {} },
      { command: ["./ready", "a b"], user: "", privileged: false, dir: "/app", env: { MODE: "fast", HOME: "/me" } },
    ]);
    expect(preStop).to.deep.equal([{ command: ["./bye"], user: "", privileged: false, dir: "", env: { A: "1" } }]);
    expect(refusals(service("pre_stop: [{ user: root }, { command: ./a, dir: /b }]"))).to.deep.equal([
      "services.a.pre_stop[0].command, line 4: is missing",
      "services.a.pre_stop[1].dir, line 4: is unknown",
    ]);
  });

  it("reads devices in the short and the long syntax", () => {
    const lines = `
privileged: true
devices: ["/dev/sda:/dev/disk:r", { source: /dev/fuse }, { source: /dev/a, target: /dev/b, permissions: rw }]`;
    const { privileged, devices } = parseStack(service(lines), { name: "s" }).services[0]!.task!.container!;
    expect([privileged, ...devices]).to.deep.equal([
      true,
      { source: "/dev/sda", target: "/dev/disk", permissions: "r" },
      { source: "/dev/fuse", target: "/dev/fuse", permissions: "rwm" },
      { source: "/dev/a", target: "/dev/b", permissions: "rw" },
    ]);
    expect(refusals("services: { a: { image: i, devices: [nvidia.com/gpu=0, { target: /a }] } }")).to.deep.equal([
      "services.a.devices[1].source, line 1: is missing",
    ]);
  });

  it("names images that have to be built as Compose does", () => {
    const text =
      "services: { A: { build: ., image: '${UNSET:-}' }, b: { build: b, image: mine }, c: { build: b, image: mine }, d: { image: i } }";
    const { services, warnings } = parseStack(text, { name: "Shop" });
    expect(services.map(({ task }) => task!.container!.image)).to.deep.equal(["shop-a", "mine", "mine", "i"]);
    expect(warnings).to.deep.equal([]);
    expect(refusals("services: { a: {} }")).to.deep.equal(["services.a.image, line 1: is missing"]);
  });

  it("converts the short keys of Compose for limits, replicas and the platform", () => {
    const lines = "scale: 3\ncpus: 0.5\nmem_limit: 64m\nmem_reservation: 32m\npids_limit: 9\nplatform: linux/x86_64";
    const { services } = parseStack(service(lines), { name: "s" });
    expect(services[0]).to.include({ replicas: 3 });
    expect(services[0]!.task).to.deep.include({
      limits: { nanoCpus: 5e8, memoryBytes: 64 << 20, pids: 9, generic: [] },
      reservations: { nanoCpus: 0, memoryBytes: 32 << 20, pids: 0, generic: [] },
      placement: {
        constraints: ["node.platform.arch==amd64"],
        spread: [],
        maxReplicasPerNode: 0,
        platforms: [],
        avoid: [],
      },
    });
    expect(parseStack(service("pids_limit: -1"), { name: "s" }).services[0]!.task!.limits).to.equal(undefined);
    expect(refusals(service("mem_limit: 1m"))[0]).to.contain("services.a.mem_limit, line 4: ");
    const both = parseStack(service("scale: 3\ndeploy: { replicas: 2 }"), { name: "s" });
    expect(both.services[0]!.replicas).to.equal(2);
    expect(both.warnings.join()).to.contain("scale (deploy.replicas is used instead)");
  });

  it("connects services with network_mode host or none to these networks, without ports", () => {
    for (const mode of ["host", "none"]) {
      const { services, warnings } = parseStack(service(`network_mode: ${mode}\nports: [80]`), { name: "s" });
      expect([services[0]!.task!.networks, services[0]!.ports]).to.deep.equal([[attached({ target: mode })], []]);
      expect(warnings).to.deep.equal(["Ignoring unsupported options: ports with network_mode"]);
    }
  });

  it("reads the domain name, and mounts the API socket", () => {
    const { container } = parseStack(service("domainname: example.org\nuse_api_socket: true\nvolumes: [/a]"), {
      name: "s",
    }).services[0]!.task!;
    expect(container!.sysctls).to.deep.equal({ "kernel.domainname": "example.org" });
    expect(container!.mounts.map(({ target }) => target)).to.deep.equal(["/a", "/var/run/docker.sock"]);
  });

  it("reads the namespaces, security options and CPUs of Compose", () => {
    const lines = `
pid: host
uts: host
cgroup: private
security_opt: ["no-new-privileges:true", "seccomp:./own.json"]
device_cgroup_rules: ["c 189:* rwm"]
cpu_shares: 512
cpuset: 0-2
cpu_quota: 50000
mac_address: 02:42:0A:4D:00:05`;
    const profile = Buffer.from('{\n  "defaultAction": "SCMP_ACT_LOG"\n}\n');
    const readFile = (path: string): Buffer => (path === "/d/own.json" ? profile : Buffer.alloc(0));
    const { services, warnings } = parseStack(service(lines), { name: "s", directory: "/d", readFile });
    const { container, limits, networks } = services[0]!.task!;
    expect(container).to.deep.include({
      ...{ pidMode: "host", ipcMode: "", utsMode: "host", cgroupMode: "private", cpuShares: 512, cpusetCpus: "0-2" },
      securityOpts: ["no-new-privileges:true", 'seccomp={ "defaultAction": "SCMP_ACT_LOG" }'],
      deviceRules: ["c 189:* rwm"],
    });
    expect([limits!.nanoCpus, networks[0]!.mac.toLowerCase()]).to.deep.equal([5e8, "02:42:0a:4d:00:05"]);
    expect(warnings).to.deep.equal([]);
    const both = parseStack(service("cpus: 2\ncpu_quota: 20000\ncpu_period: 10000"), { name: "s" });
    expect(both.services[0]!.task!.limits!.nanoCpus).to.equal(2e9);
  });

  it("refuses the volumes of plugins, which would be empty folders", () => {
    const text = `${service("volumes: [v:/v]")}\nvolumes: { v: { driver: rexray/dobs, driver_opts: { size: 1 } } }`;
    expect(() => parseStack(text, { name: "s" })).to.throw(
      /volumes\.v\.driver.*no volume driver "rexray\/dobs".*remove driver/,
    );
  });

  it("warns about networks that don't connect tasks on different nodes", () => {
    const { warnings } = parseStack(`${service("networks: [n]")}networks: { n: { driver: bridge } }`, { name: "s" });
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.contain("it has driver bridge");
  });

  it("converts restart to a restart policy, unless the file has one", () => {
    const policyOf = (lines: string) => parseStack(service(lines), { name: "s" }).services[0]!.task!.restart!;
    expect(policyOf("restart: always").condition).to.equal(RestartCondition.RESTART_ANY);
    expect(policyOf("restart: unless-stopped").condition).to.equal(RestartCondition.RESTART_ANY);
    expect(policyOf("restart: no").condition).to.equal(RestartCondition.RESTART_NONE);
    const { RESTART_ON_FAILURE } = RestartCondition;
    expect(policyOf("restart: on-failure:3")).to.include({ condition: RESTART_ON_FAILURE, maxAttempts: 3 });
    const both = service("restart: always\ndeploy: { restart_policy: { condition: on-failure } }");
    expect(policyOf("restart: always\ndeploy: { restart_policy: { condition: on-failure } }").condition).to.equal(
      RESTART_ON_FAILURE,
    );
    expect(parseStack(both, { name: "s" }).warnings.join()).to.contain("restart (deploy.restart_policy");
    for (const wrong of ["sometimes", "always:3", "on-failure:x", "on-failure:"])
      expect(refusals(service(`restart: "${wrong}"`))).to.deep.equal([`services.a.restart, line 4: is "${wrong}"`]);
  });

  it("skips keys with x- only in mappings with fixed keys, not as names chosen by the user", () => {
    const { services, networks } = parseStack(
      `
x-common: &common { anything: [goes] }
services:
  x-ray:
    image: i
    x-note: mine
    environment: { x-token: abc }
    labels: { x-owner: me }
    extra_hosts: { x-host: 10.0.0.1 }
    networks: { x-net: { x-note: mine } }
    deploy: { x-note: mine, labels: { x-team: core } }
networks: { x-net: { x-note: mine } }
`,
      { name: "s" },
    );
    const { annotations, task } = services[0]!;
    expect(annotations).to.deep.include({ name: "s_x-ray" });
    expect(annotations!.labels).to.include({ "x-team": "core" });
    expect(task!.container).to.deep.include({ env: { "x-token": "abc" }, hosts: ["x-host:10.0.0.1"] });
    expect(task!.container!.labels).to.include({ "x-owner": "me" });
    expect(networks.map((network) => network.annotations!.name)).to.deep.equal(["s_x-net"]);
  });

  it("refuses unknown keys without a value too", () => {
    expect(refusals("services:\n  a:\n    image: i\n    helthcheck:\n    prots: []")).to.deep.equal([
      "services.a.helthcheck, line 4: is unknown",
      "services.a.prots, line 5: is unknown",
    ]);
  });

  it("reports all problems of a file, and lists the supported keys once", () => {
    const yaml = `
models: [v]
services:
  a: { command: x, networks: [nowhere], deploy: { mode: glob, replicas: many, update_config: { delay: 3 days } } }
  b: { image: i, environment: [=x], enviroment: { A: b }, deploy: { resources: { limits: { memory: lots, gpu: 1 } }, rollback_config: { failure_action: retry } } }
  c: just text
  d: { image: i, comand: x, toString: x, tty: constructor }
networks:
  n: { external: true, driver: bridge, ipam: { config: [{ subnet: 10.0.0.0/8, aux: x }] } }
`;
    expect(refusals(yaml)).to.deep.equal([
      "models, line 2: is not supported",
      'services.a.networks[0], line 4: network "nowhere" is not defined in this file',
      "services.a.image, line 4: is missing",
      'services.a.deploy.mode, line 4: is "glob"',
      'services.a.deploy.replicas, line 4: is "many", not a whole number of 0 or more',
      'services.a.deploy.update_config.delay, line 4: "3 days" is not a duration',
      "services.b.enviroment, line 5: is unknown",
      "services.b.environment[0], line 5: has no name",
      "services.b.deploy.resources.limits.gpu, line 5: is unknown",
      'services.b.deploy.resources.limits.memory, line 5: "lots" is not a size',
      'services.b.deploy.rollback_config.failure_action, line 5: is "retry"',
      "services.c, line 6: is a string, not a mapping",
      "services.c.image, line 6: is missing",
      "services.d.comand, line 7: is unknown",
      "services.d.toString, line 7: is unknown",
      'services.d.tty, line 7: is "constructor", not true or false',
    ]);
    const lists = /^Keys of .*$/gm;
    expect(() => parseStack(yaml, { name: "s" }))
      .to.throw()
      .with.property("message")
      .that.satisfies((message: string) => {
        expect(message.match(lists)?.map((line) => line.split(":")[0])).to.deep.equal([
          "Keys of deploy.resources.limits",
          "Keys of a service",
        ]);
        expect(message).to.match(
          /services.b.enviroment, line 5, column \d+: is unknown. Write environment, or remove it/,
        );
        return true;
      });
  });

  it("validates the specs of all services, and names the places of problems", () => {
    const yaml = `
services:
  a:
    image: UPPER
    stop_signal: "9 9"
    working_dir: w
    deploy:
      placement:
        constraints:
          - node.role==worker
          - anywhere
  b:
    image: i
    ports:
      - 80-81
      - 8080:90
      - 8080:91
    networks:
      back: { ipv4_address: 10.0.0.5, aliases: ["a b"] }
  ${"c".repeat(70)}: { image: i }
networks: { back: }
`;
    expect(refusals(yaml).map((line) => line.split(": ", 1)[0])).to.deep.equal([
      "services.a.image, line 4",
      "services.a.working_dir, line 6",
      "services.a.stop_signal, line 5",
      "services.a.deploy.placement.constraints[1], line 11",
      "services.b.networks.back.aliases, line 19",
      "services.b.ports[2], line 17",
      `services.${"c".repeat(70)}, line 20`,
    ]);
  });

  it("reads mappings with many keys in linear time", async () => {
    // Comparing each key with all others took a minute. Mocha can report the timeout only after the parser has returned.
    const variables = Array.from({ length: 20_000 }, (_, i) => `  K${i}: v`).join("\n");
    const yaml = service(`environment:\n${variables}`);
    expect(refusals(yaml)).to.deep.equal(["services.a.environment, line 4: it has 20000 entries"]);
    expect(refusals(`${yaml}      K7: v\n`)[0]).to.match(/^line 20005: the key K7 occurs twice/);
    await new Promise(setImmediate);
  });

  it("refuses malformed YAML and repeated keys, with their lines", () => {
    expect(refusals("services:\n  a: [")[0]).to.match(/^line 2: /);
    expect(refusals("services:\n  a: { image: i }\n  a: { image: j }")[0]).to.match(/^line 3: the key a occurs twice/);
    expect(refusals("")).to.deep.equal(["services, line 1: there is none"]);
    const variable = (depth: number) => `${"${A:-".repeat(depth)}x${"}".repeat(depth)}`;
    expect(refusals(service(`user: ${variable(20)}`))).to.deep.equal([]);
    expect(refusals(service(`user: ${variable(20_000)}`))).to.deep.equal([
      "services.a.user, line 4: variables are nested more than 20 deep",
    ]);
  });
});

describe("strings in a stack file", () => {
  const container = (lines: string) => parseStack(service(lines), { name: "s" }).services[0]!.task!.container!;
  const written = [
    "1147053346671102335",
    "0755",
    "022",
    "1.10",
    "yes",
    "1e3",
    "0x10",
    "0o17",
    "2001-12-14",
    "9022:22",
    ".5",
    "true",
  ];

  it("are not converted", async () => {
    // Strings that YAML reads as one plain scalar.
    const plain = fc
      .stringMatching(/^[A-Za-z0-9.+~_-][A-Za-z0-9.+~_:/@%-]{0,24}$/)
      .filter((word) => !/^(-|---|\.\.\.)$|:$/.test(word));
    await fc.assert(
      fc.property(fc.oneof(fc.constantFrom(...written), plain), (word) => {
        const { args, command } = container(`command:\n  - ${word}\nentrypoint:\n  - ${word}`);
        expect([args, command]).to.deep.equal([[word], [word]]);
        if (/^(~|null)$/i.test(word)) return;
        const { env, labels } = container(
          `environment:\n  K: ${word}\nlabels:\n  a-key-longer-than-the-words: ${word}\n  ${word}: V`,
        );
        expect(env).to.deep.equal({ K: word });
        expect(labels).to.include({ "a-key-longer-than-the-words": word, [word]: "V" });
      }),
    );
  });

  it("count as missing if they are ~ or null in a mapping, as in Docker", () => {
    const { env, labels, args } = container(
      "environment: { A: ~, B: null, C: '~' }\nlabels: { A: ~ }\ncommand: [cd, ~]",
    );
    expect(env).to.deep.equal({ C: "~" });
    expect(labels).to.include({ A: "" });
    expect(args).to.deep.equal(["cd", "~"]);
  });

  it("may look like numbers in images, versions, users and options", () => {
    const { services, networks } = parseStack(
      `version: 3.10\n${service("image: 0755\nuser: 0100\nhostname: 1e3\ndeploy: { labels: { v: 1.10 } }\nnetworks: [010]").replace("    image: i\n", "")}` +
        "networks: { 010: { name: 1.0, labels: { v: 0x5dc } } }",
      { name: "s" },
    );
    expect(services[0]!.annotations!.labels).to.include({ v: "1.10" });
    expect(services[0]!.task!.container).to.include({ image: "0755", user: "0100", hostname: "1e3" });
    expect(networks[0]!.annotations!.labels).to.include({ v: "0x5dc" });
    expect(networks[0]!.annotations!.name).to.equal("1.0");
  });
});

describe("aliases in a stack file", () => {
  it("may occur many times", () => {
    const user = (i: number) =>
      `  s${i}:\n    <<: *base\n    labels: *labels\n    environment: { <<: [*env, *labels], N: "${i}" }`;
    const yaml = `x-a: &base { image: i }\nx-b: &labels { L: l, N: x }\nx-c: &env { E: e, L: e }\nservices:\n${Array.from({ length: 500 }, (_, i) => user(i)).join("\n")}`;
    const { services } = parseStack(yaml, { name: "s" });
    expect(services).to.have.length(500);
    expect(services[7]!.task!.container).to.deep.include({ image: "i", env: { E: "e", L: "e", N: "7" } });
  });

  it("can't expand a small file to a huge one", () => {
    const levels = Array.from({ length: 30 }, (_, i) => `x-${i + 1}: &l${i + 1} [${`*l${i},`.repeat(10)}]`);
    expect(refusals(`x-0: &l0 [lol]\n${levels.join("\n")}\n${service("command: *l30")}`)[0]).to.contain(
      "more than 100000 values",
    );
    const merged = `x-0: &m {${Array.from({ length: 3_000 }, (_, i) => `k${i}: v`).join()}}\nx-1: [${"{<<: *m},".repeat(3_000)}]`;
    expect(refusals(merged)[0]).to.contain("more than 100000 values");
  });

  it("may have tags of standard types, but no others", () => {
    expect(refusals(service("ports: !mine []"))).to.deep.equal(["line 4: the tag !mine is unknown"]);
    expect(refusals(service("user: !!str 12"))).to.deep.equal([]);
  });
});

describe("variables in a stack file", () => {
  const value = (written: string, env: Record<string, string>) =>
    parseStack(service(`environment: { X: "${written}" }`), { name: "s", env }).services[0]!.task!.container!.env.X;
  const cases: [string, string][] = [
    ["$A", "1"],
    ["x${A}y", "x1y"],
    ["${B:-d}", "d"],
    ["${E:-d}", "d"],
    ["${E-d}x", "x"],
    ["${B:-${A}}", "1"],
    ["${A:+set}", "set"],
    ["q${B+set}", "q"],
    ["$$A", "$A"],
    ["${A:?no}", "1"],
    ["${B:-$2y$05$A}", "$2y$05$A"],
  ];
  for (const [written, expected] of cases)
    it(`expand ${written} to ${expected}`, () => expect(value(written, { A: "1", E: "" })).to.equal(expected));

  it("named __proto__ are refused, because their values would be lost", () => {
    for (const written of ["{ __proto__: x }", "[__proto__=x]"])
      expect(refusals(service(`environment: ${written}`)).join()).to.contain(`"__proto__" can't be used as a name`);
  });

  it("are reported once if they are malformed or missing", () => {
    const at = "services.a.command, line 4";
    expect(refusals(service("command: ${A:?say who}"))).to.deep.equal([`${at}: variable A is required: say who`]);
    expect(refusals(service("command: ${A"))).to.deep.equal([`${at}: "\${A" has no closing brace`]);
    expect(() => parseStack(service("command: ${A"), { name: "s" })).to.throw('Write "$$" for a literal dollar');
  });
});
