// The contents of the test images: programs from Debian packages with their libraries, on a shared base layer.
import { basename } from "node:path";
import { LOADER } from "./debian-root.ts";

export type Recipe = {
  readonly name: string;
  /** The layers above the base, as keys of `layers`. */
  readonly layers: readonly string[];
  /** Loaded only by tests that need it. */
  readonly isLarge?: true;
  readonly config: Readonly<Record<string, unknown>>;
};

/** In programs, folders and the targets of symlinks, `*` stands for the version that the distribution has. */
export type LayerRecipe = {
  readonly packages: readonly string[];
  /** Programs to include, with all libraries that they load. */
  readonly programs: readonly string[];
  /** Libraries that programs load by name at run time, which are not listed in their headers. */
  readonly libraries?: readonly string[];
  /** Folders of the packages to include with everything in them. Symlinks are replaced by their targets. */
  readonly folders?: readonly string[];
  readonly files?: Readonly<Record<string, string>>;
  readonly directories?: Readonly<Record<string, number>>;
  readonly symlinks?: Readonly<Record<string, string>>;
};

const NGINX_STREAM = "/usr/lib/nginx/modules/ngx_stream_module.so";
const POSTGRES = "/usr/lib/postgresql/*";
const PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/**
 * Answers `GET /` with one line: the hostname, the version and the client's address. Answers datagrams to port 80 in
 * the same way.
 */
const nginxConf = (version: number): string => `user root;
load_module ${NGINX_STREAM};
worker_processes 1;
worker_shutdown_timeout 5s;
pid /run/nginx.pid;
error_log stderr notice;
events { worker_connections 1024; }
http {
  access_log /dev/stdout;
  default_type text/plain;
  keepalive_timeout 15s;
  server {
    listen 80 default_server backlog=4096;
    listen [::]:80 default_server ipv6only=on backlog=4096;
    location / { return 200 "$hostname ${version} $remote_addr\\n"; }
  }
}
stream {
  server {
    listen 80 udp;
    listen [::]:80 udp ipv6only=on;
    return "$hostname ${version} $remote_addr\\n";
  }
}
`;

export const BASE = "base";

export const layers: Readonly<Record<string, LayerRecipe>> = {
  [BASE]: {
    packages: ["busybox-static", "libc6"],
    programs: ["/usr/bin/busybox"],
    libraries: [basename(LOADER), "libc.so.6", "libm.so.6", "libresolv.so.2"],
    symlinks: {
      bin: "usr/bin",
      sbin: "usr/sbin",
      lib: "usr/lib",
      lib64: "usr/lib64",
      "var/run": "/run",
      "etc/mtab": "/proc/mounts",
    },
    directories: { tmp: 0o1777, root: 0o700, dev: 0o755, proc: 0o555, sys: 0o555, run: 0o755, "usr/sbin": 0o755 },
    files: {
      "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n",
      "etc/group": "root:x:0:\nnogroup:x:65534:\n",
      "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\nservices: files\nprotocols: files\n",
    },
  },
  tools: {
    packages: ["curl", "bind9-dnsutils", "iperf3", "tcpdump", "iproute2", "iputils-ping", "libgcc-s1", "dash", "socat"],
    programs: [
      "/usr/bin/dash",
      "/usr/bin/curl",
      "/usr/bin/dig",
      "/usr/bin/iperf3",
      "/usr/bin/tcpdump",
      "/usr/bin/ping",
      "/usr/bin/ip",
      "/usr/sbin/bridge",
      "/usr/bin/ss",
      "/usr/bin/socat",
    ],
    libraries: ["libgcc_s.so.1"],
    // busybox's shell always runs its built-in ip and ping, regardless of PATH, so use dash.
    symlinks: { "usr/bin/sh": "dash", "usr/sbin/ip": "../bin/ip" },
  },
  nginx: {
    packages: ["nginx", "libnginx-mod-stream"],
    programs: ["/usr/sbin/nginx", NGINX_STREAM],
    directories: { "var/lib/nginx": 0o755, "var/log/nginx": 0o755 },
  },
  "web-1": { packages: [], programs: [], files: { "etc/nginx/nginx.conf": nginxConf(1) } },
  "web-2": { packages: [], programs: [], files: { "etc/nginx/nginx.conf": nginxConf(2) } },
  redis: {
    packages: ["redis-server", "redis-tools", "libgcc-s1"],
    programs: ["/usr/bin/redis-server", "/usr/bin/redis-cli"],
    libraries: ["libgcc_s.so.1"],
    directories: { data: 0o755 },
  },
  nats: { packages: ["nats-server"], programs: ["/usr/sbin/nats-server"], directories: { data: 0o755 } },
  etcd: {
    packages: ["etcd-server", "etcd-client"],
    programs: ["/usr/bin/etcd", "/usr/bin/etcdctl"],
    directories: { data: 0o700 },
  },
  postgres: {
    packages: ["postgresql", "tzdata"],
    programs: [
      ...["postgres", "initdb", "psql", "pg_isready", "pg_basebackup", "pg_dumpall", "pg_dump", "pg_amcheck"].map(
        (name) => `${POSTGRES}/bin/${name}`,
      ),
      ...["plpgsql", "dict_snowball", "libpqwalreceiver", "amcheck"].map((name) => `${POSTGRES}/lib/${name}.so`),
    ],
    symlinks: { "opt/postgresql": POSTGRES },
    folders: ["usr/share/postgresql/*", "usr/share/zoneinfo/Etc"],
    // The server refuses to run as root, and creates its own folder below this one.
    directories: { data: 0o1777, "run/postgresql": 0o1777 },
    files: {
      "etc/passwd": "root:x:0:0:root:/root:/bin/sh\npostgres:x:999:999:postgres:/data:/bin/sh\n",
      "etc/group": "root:x:0:\npostgres:x:999:\n",
    },
  },
  mariadb: {
    packages: ["mariadb-server-core", "mariadb-client-core"],
    programs: ["/usr/sbin/mariadbd", "/usr/bin/mariadb"],
    directories: { data: 0o755, "run/mysqld": 0o1777 },
  },
  prometheus: {
    packages: ["prometheus"],
    programs: ["/usr/bin/prometheus", "/usr/bin/promtool"],
    folders: ["usr/share/prometheus/web"],
    directories: { data: 0o755 },
  },
};

const MARIADB = "mariadbd --user=root --datadir=/data --skip-grant-tables --skip-networking --innodb-log-file-size=8M";

const web = (version: number): Recipe => ({
  name: `localhost/web:${version}`,
  layers: ["nginx", `web-${version}`],
  config: {
    Env: [PATH],
    Cmd: ["/usr/sbin/nginx", "-e", "stderr", "-g", "daemon off;"],
    StopSignal: "SIGQUIT",
    ExposedPorts: { "80/tcp": {}, "80/udp": {} },
  },
});

export const recipes: readonly Recipe[] = [
  { name: "localhost/busybox:1", layers: [], config: { Env: [PATH], Cmd: ["/bin/sh"] } },
  {
    name: "localhost/tools:1",
    layers: ["tools"],
    // The first process of a container ignores signals without a handler, so `sleep` must be stopped with SIGKILL.
    config: { Env: [PATH], Cmd: ["/bin/sleep", "2147483647"], StopSignal: "SIGKILL" },
  },
  web(1),
  web(2),
  {
    name: "localhost/cache:1",
    layers: ["redis"],
    config: {
      Env: [PATH],
      Cmd: ["/usr/bin/redis-server", "--bind", "*", "-::*", "--protected-mode", "no", "--save", "", "--dir", "/data"],
      WorkingDir: "/data",
      ExposedPorts: { "6379/tcp": {} },
    },
  },
  {
    name: "localhost/nats:1",
    layers: ["nats"],
    config: { Env: [PATH], Entrypoint: ["/usr/sbin/nats-server"], ExposedPorts: { "4222/tcp": {}, "6222/tcp": {} } },
  },
  { name: "localhost/etcd:1", layers: ["etcd"], isLarge: true, config: { Env: [PATH], Cmd: ["/usr/bin/etcd"] } },
  {
    name: "localhost/postgres:1",
    layers: ["postgres"],
    isLarge: true,
    config: { Env: [`${PATH}:/opt/postgresql/bin`], User: "postgres", Cmd: ["postgres"] },
  },
  {
    name: "localhost/mariadb:1",
    layers: ["mariadb"],
    isLarge: true,
    config: {
      Env: [PATH],
      Volumes: { "/data": {} },
      // Without grant tables, an empty folder needs no installation. But InnoDB survives a crash only after a first clean end.
      Cmd: ["sh", "-c", `[ -f /data/ibdata1 ] || ${MARIADB} --bootstrap </dev/null; exec ${MARIADB}`],
    },
  },
  {
    name: "localhost/prometheus:1",
    layers: ["prometheus"],
    isLarge: true,
    config: {
      Env: [PATH],
      Entrypoint: ["/usr/bin/prometheus", "--storage.tsdb.path=/data"],
      ExposedPorts: { "9090/tcp": {} },
    },
  },
];
