// Images of other builders, and the files of containers, on a node that also runs Debian's dockerd for comparison.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { nodeArchitecture } from "#node-agent/storage/images/platform.ts";
import {
  archivesOf,
  BASE_ENTRIES,
  DESCRIBE_FILES,
  LAYER_SHAPES,
} from "#node-agent/storage/images/testing/layer-shapes.ts";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { configOf, dockerArchive, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { type Host, hostOf } from "#test-cluster/release/hosts/host.ts";
import { startDockerd } from "#test-cluster/release/hosts/programs.ts";

const BUSYBOX = "localhost/busybox:1";

describe("images of other builders", () => {
  let cluster: TestCluster;
  let host: Host;
  let registry: RegistryServer;
  let dir: string;
  let base: Buffer[];

  /** Runs a script in an empty folder below `dir`. */
  const run = (socket: string, script: string, args: readonly string[]): Promise<string> =>
    host.sh(`export DOCKER_HOST=unix://${socket} DOCKER_BUILDKIT=0; cd $(mktemp -d -p ${dir}); ${script}`, ...args);
  const ours = (script: string, ...args: string[]): Promise<string> => run(`${host.dir}/run/docker.sock`, script, args);
  const theirs = (script: string, ...args: string[]): Promise<string> => run("/run/docker.sock", script, args);

  const writeImage = async (name: string, layers: readonly Buffer[], more: object = {}): Promise<void> => {
    const config = { ...JSON.parse(configOf(layers).toString()), os: "linux", architecture: nodeArchitecture, ...more };
    writeFileSync(join(dir, "image.tar"), await dockerArchive([name], layers, Buffer.from(JSON.stringify(config))));
  };

  before(async () => {
    await findCluster("tswbld")?.down();
    cluster = await createCluster({ name: "tswbld", number: 215, nodes: 1, images: await usualArchives() });
    host = hostOf(cluster, "node1");
    await startDockerd(host);
    await formCluster(cluster, 1);
    dir = join(host.dir, "work");
    mkdirSync(dir);
    registry = await startRegistry(join(dir, "registry"), { netns: host.netns });
    await ours(
      `docker save -o ../busybox.tar ${BUSYBOX}; docker export -o ../root.tar $(docker create ${BUSYBOX} true)`,
    );
    await theirs("docker load -i ../busybox.tar");
    base = [readFileSync(join(dir, "root.tar")), await tar(BASE_ENTRIES)];
  });
  after(async () => {
    registry?.close();
    await cluster?.down();
  });

  for (const shape of LAYER_SHAPES)
    it(`runs and builds on the shape ${shape.name}`, async () => {
      const name = `localhost/${shape.name}:1`;
      // Nix and Buildpacks write steps without a time.
      const layers = [...base, ...(await archivesOf(shape))];
      await writeImage(name, layers, { history: layers.map(() => ({})) });
      const list = `docker run --rm --network none ${name} sh -c "$@"`;
      const load = `docker load -i ../image.tar >&2; ${list}`;
      const args = [DESCRIBE_FILES, "sh", ...Object.keys(shape.files)];
      const expected = `${Object.values(shape.files).join("\n")}\n`;
      expect(await ours(load, ...args)).to.equal(expected);
      const inDockerd = await theirs(load, ...args).catch(String);
      expect(inDockerd === expected, inDockerd).to.equal(!shape.differsInDockerd);
      const build = `printf 'FROM ${name}\\nRUN touch /new' | docker build -t ${name} - >&2`;
      expect(await ours(`${build}; ${list}`, ...args)).to.equal(expected);
    });

  const SKOPEO = "skopeo copy --dest-tls-verify=false docker-archive:../busybox.tar docker://$1";
  const BUILDAH = "buildah --root $PWD/root --runroot $PWD/run --storage-driver vfs";
  const PUBLISHERS: Readonly<Record<string, string>> = {
    dockerd: `printf 'FROM ${BUSYBOX}\\nRUN rm /bin/vi' | docker build --network none -t $1 -; docker push $1`,
    buildah: `${BUILDAH} commit --tls-verify=false $(${BUILDAH} from docker-archive:../busybox.tar) docker://$1`,
    "skopeo-docker": `${SKOPEO} --format v2s2`,
    "skopeo-chunked": `skopeo copy --dest-compress-format zstd:chunked docker-archive:../busybox.tar oci:chunked
      skopeo copy --preserve-digests --dest-tls-verify=false oci:chunked docker://$1; skopeo inspect --raw --tls-verify=false docker://$1 | grep zstd`,
  };
  for (const [tool, publish] of Object.entries(PUBLISHERS))
    it(`builds twice on an image from ${tool}, and pushes the results`, async () => {
      const name = `${registry.host}/${tool}`;
      await theirs(publish, `${name}:0`);
      for (const n of [1, 2])
        await ours(
          `printf 'FROM ${name}:${n - 1}\\nRUN echo ${n} >>/n' | docker build -t $1 -; docker push $1`,
          `${name}:${n}`,
        );
      expect(await ours("docker history --no-trunc $1", `${name}:2`))
        .to.contain("echo 1")
        .and.not.contain("FROM");
      await theirs("skopeo copy --src-tls-verify=false docker://$1 oci:copy", `${name}:2`);
      // dockerd 20.10 knows no zstd.
      const engine = tool === "skopeo-chunked" ? ours : theirs;
      expect(await engine("docker run --rm --network none $1 cat /n", `${name}:2`)).to.equal("1\n2\n");
    });

  it("loads an image without layers, and builds on it", async () => {
    await writeImage("localhost/empty:1", [], { rootfs: { type: "layers", diff_ids: null } });
    await ours(
      "docker load -i ../image.tar; printf 'FROM localhost/empty:1\\nCOPY . /' >Dockerfile; docker build -t filled .",
    );
    expect(await ours("docker inspect -f '{{len .RootFS.Layers}}' localhost/empty:1 filled")).to.equal("0\n1\n");
  });

  it("saves archives in which skopeo finds the tag", async () => {
    const script = `docker tag ${BUSYBOX} short; docker save -o a short; skopeo inspect oci-archive:a:latest; tar xOf a index.json`;
    expect(await ours(script)).to.contain('"docker.io/library/short:latest"');
  });

  const CREATE = `c=$(docker create --network none -h box ${BUSYBOX} sh -c 'mkdir -p /d/e; ln -s d /l')`;
  const COMPARED: Readonly<Record<string, string>> = {
    "owners of cp -a": `${CREATE}; touch f; chown 2:2 f; docker cp -a f $c:/f; docker cp -a $c:/f g; stat -c %u g`,
    "files of /etc in a container that does not run": `${CREATE}; docker cp $c:/etc/hostname a; docker start -a $c
      docker cp $c:/etc/hostname b; docker cp $c:/etc .; stat -c %a b; tail a b etc/hostname`,
    "export, without the content of mounted files": `echo private >f; c=$(docker create --network none -v $PWD/f:/f ${BUSYBOX} true)
      docker start -a $c; docker export $c | tar xO f etc/passwd`,
    "settings after a commit": `c=$(docker create -v /anon --health-cmd true --health-interval 3s ${BUSYBOX} true)
      docker inspect -f '{{json .Config.Volumes}} {{json .Config.Healthcheck}}' $(docker commit $c)`,
    "names in a saved repository": `docker tag ${BUSYBOX} two:1; docker tag two:1 two:2
      docker save docker.io/library/two | tar xO repositories | sed -E 's/[0-9a-f]{64}//g' | tr -d '[:space:]'`,
    "words for a missing file": `printf 'FROM ${BUSYBOX}\\nCOPY no /' | docker build - 2>&1 | grep -o 'file not found.*dockerignore'`,
    "names in archives of cp": `${CREATE}; docker start -a $c
      for path in /d d/ /d/. /d/./ /d/e/.. /l /l/ /l/. ../d; do echo $path: $(docker cp $c:$path - | tar t); done
      for path in . / /.; do docker cp $c:$path - | tar t | grep /d/e; done; docker cp $c:/d/./ .; ls`,
    "files that .dockerignore leaves": `mkdir d; touch d/keep d/other; printf 'd\\n! d/keep\\nDocker*\\n.d*' >.dockerignore
      printf 'FROM ${BUSYBOX}\\nCOPY . /t' >Dockerfile; docker run --rm --network none $(docker build -q .) find /t`,
    "settings of a base in Docker's format": `docker pull $1 >&2; echo FROM $1 | docker build -t on - >&2
      docker inspect -f '{{.Config.Healthcheck.Test}} {{.Config.Shell}} {{.Config.Labels}} {{.Config.OnBuild}}' on`,
  };
  describe("like dockerd", () => {
    before(() =>
      theirs(
        `printf 'FROM ${BUSYBOX}\\nSHELL ["sh", "-ec"]\\nHEALTHCHECK CMD true\\nONBUILD LABEL a=b' | docker build -t $1 -; docker push $1`,
        `${registry.host}/settings:1`,
      ),
    );
    for (const [what, script] of Object.entries(COMPARED))
      it(`has the same ${what}`, async () => {
        const image = `${registry.host}/settings:1`;
        expect(await ours(script, image)).to.equal(await theirs(script, image));
      });
  });
});
