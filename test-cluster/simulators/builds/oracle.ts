// A dockerd with the real BuildKit, in namespaces of its own and without a network.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { installDockerClients } from "#base/testing/docker-clients.ts";
import { BASE, describeLayers, type LocalBuilder } from "#node-agent/build/testing/local-builder.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { removeCgroup } from "#test-cluster/harness/namespaces/system.ts";

/** What two builders must agree on. */
export type Image = { readonly files: Record<string, string>; readonly settings: Record<string, unknown> };

export type Oracle = Awaited<ReturnType<typeof startOracle>>;

/** dockerd has fixed paths in /run and /opt, would raise limits in kernel.keys, and would load kernel modules. */
const ISOLATE = `set -e; ip link set lo up; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /opt
  mount --bind -o ro /proc/sys/kernel /proc/sys/kernel; exec "$@"`;

const SETTINGS =
  "User ExposedPorts Env Entrypoint Cmd Volumes WorkingDir Labels StopSignal Healthcheck OnBuild Shell".split(" ");

/** Leaves out what is empty, because builders write that in several ways. */
export const settingsOf = (config: Record<string, unknown>, author: string | undefined): Image["settings"] => {
  const all: [string, unknown][] = [
    ...SETTINGS.map((name): [string, unknown] => [name, config[name]]),
    ["author", author],
  ];
  return Object.fromEntries(all.filter(([, value]) => value && Object.keys(value).length > 0));
};

/** @param programs the folder with dockerd and containerd */
export const startOracle = async (programs: string, ours: LocalBuilder) => {
  const dir = join(ours.dir, "docker");
  const [socket, stubs, runc] = [join(dir, "docker.sock"), join(dir, "bin"), unpackPackage("runc")];
  mkdirSync(stubs, { recursive: true });
  symlinkSync("/bin/false", join(stubs, "modprobe"));
  const flags = [
    ...[`--host=unix://${socket}`, `--data-root=${dir}/data`, "--storage-driver=overlay2", "--bridge=none"],
    ...["--iptables=false", "--ip6tables=false", "--ip-forward=false"],
    ...[`--cgroup-parent=/${basename(ours.dir)}`, "--exec-opt=native.cgroupdriver=cgroupfs"],
  ];
  const env = { PATH: [stubs, programs, `${runc}/usr/sbin`, `${runc}/usr/bin`, process.env.PATH].join(":") };
  const log = openSync(join(dir, "dockerd.log"), "w");
  const command = [
    "--pdeathsig",
    "TERM",
    "unshare",
    "--net",
    "--mount",
    "sh",
    "-c",
    ISOLATE,
    "sh",
    "dockerd",
    ...flags,
  ];
  const daemon = spawn("setpriv", command, { env, stdio: ["ignore", log, log] });
  const ended = once(daemon, "exit");
  const clientEnv = {
    ...env,
    DOCKER_HOST: `unix://${socket}`,
    DOCKER_CONFIG: join(dir, "config"),
    BUILDX_NO_DEFAULT_ATTESTATIONS: "1",
  };
  const run = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { env: clientEnv, maxBuffer: 16 << 20 })).stdout;
  const inspect = async (path: string) =>
    JSON.parse(await run("curl", "-sf", "--unix-socket", socket, `http://docker/${path}`));
  await eventually("dockerd answers", 30_000, () => inspect("version"));
  writeFileSync(join(dir, "base.tar"), Buffer.concat(await Array.fromAsync(await ours.images.save([BASE]))));
  await run("docker", "load", "-i", join(dir, "base.tar"));
  const buildx = join(installDockerClients(), "docker-buildx");
  return {
    version: (await inspect("version")).Version as string,
    /** Rejects if the build fails. */
    async build(dockerfile: string, folder: string, flags: readonly string[]): Promise<Image> {
      writeFileSync(join(dir, "Dockerfile"), dockerfile);
      const id = await run(buildx, "build", "-q", "--network=none", "-f", join(dir, "Dockerfile"), ...flags, folder);
      const { Config, Author, GraphDriver } = await inspect(`images/${id.trim()}/json`);
      const { LowerDir = "", UpperDir = "" } = GraphDriver.Data ?? {};
      const layers = `${UpperDir}:${LowerDir}`.split(":").filter(Boolean).reverse();
      return { files: await describeLayers(layers, ours.dir), settings: settingsOf(Config, Author) };
    },
    async stop(): Promise<void> {
      daemon.kill();
      await ended;
      await removeCgroup(basename(ours.dir));
    },
  };
};
