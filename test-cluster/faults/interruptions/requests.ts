// The requests that are interrupted, as command lines of a shell. `docker` and `tsctl` in it connect to the node.
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { dockerArchive, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";

export const IMAGE = "localhost/busybox:1";
const FILES = 200;

export type Request = {
  readonly name: string;
  /** Runs before the fault. */
  readonly prepare: string;
  readonly command: string;
  /** Succeeds if the request has left nothing that a user could take for its result. */
  readonly isAbsent: string;
  /** Succeeds if the result of the request is complete. */
  readonly isComplete: string;
  readonly remove: string;
};

const archiveOfFiles = (folder: string): Promise<Buffer> =>
  tar(Array.from({ length: FILES }, (_, i) => ({ name: `${folder}/${i}`, content: randomBytes(30_000) })));

/** Writes the inputs of the requests to `dir`. */
export const createRequests = async (dir: string, registry: string): Promise<readonly Request[]> => {
  const pulled = `${registry}/files:1`;
  const layers = [await archiveOfFiles("a"), await archiveOfFiles("b")];
  writeFileSync(join(dir, "image.tar"), await dockerArchive([pulled], layers));
  writeFileSync(join(dir, "volume.tar"), await archiveOfFiles("a"));
  mkdirSync(join(dir, "context"));
  writeFileSync(join(dir, "context/copied"), randomBytes(1 << 20));
  const steps = [`FROM ${IMAGE}`, "COPY copied /", "RUN cp /copied /made && sleep 0.3", "RUN cmp /copied /made"];
  writeFileSync(join(dir, "context/Dockerfile"), steps.join("\n"));

  const create = `docker create --name box --init -p 8080:80 -v /etc ${IMAGE} sleep infinity`;
  const isRunning = "docker exec box sh -c 'ip address show eth0 | grep inet'";
  const hasFiles = (mount: string, count: number): string =>
    `test $(docker run --rm ${mount} ${IMAGE} find /files -type f -size 30000c | wc -l) = ${count}`;
  const inVolume = (script: string): string =>
    `docker run --rm -v restored:/files -w /files ${IMAGE} sh -c '${script}'`;
  const build: Request = {
    name: "build",
    prepare: "docker builder prune -f",
    command: `docker build -t built ${dir}/context`,
    isAbsent: "! docker image inspect built",
    isComplete: "docker run --rm built cmp /copied /made",
    remove: "docker rmi built && docker builder prune -f",
  };
  return [
    {
      name: "create",
      prepare: "true",
      command: create,
      isAbsent: "! docker container inspect box",
      isComplete: `docker start box && ${isRunning}`,
      // As in Docker, the volume is created before the container, and stays if that fails.
      remove: "docker rm -fv box && docker volume prune -f --filter label=com.docker.volume.anonymous",
    },
    {
      name: "start",
      prepare: create,
      command: "docker start box",
      isAbsent: "test $(docker inspect -f {{.State.Running}} box) = false",
      isComplete: isRunning,
      remove: "docker rm -fv box",
    },
    {
      name: "pull",
      prepare: `docker load -i ${dir}/image.tar && docker push ${pulled} && docker rmi ${pulled}`,
      command: `docker pull ${pulled}`,
      isAbsent: `! docker image inspect ${pulled}`,
      isComplete: hasFiles(`--mount type=image,source=${pulled},target=/files`, 2 * FILES),
      remove: `docker rmi ${pulled}`,
    },
    build,
    {
      name: "restore",
      prepare: "true",
      command: `tsctl volume restore -i ${dir}/volume.tar restored`,
      isAbsent: `! docker volume inspect restored || test -z "$(docker run --rm -v restored:/files ${IMAGE} ls /files)"`,
      isComplete: hasFiles("-v restored:/files", FILES),
      remove: "docker volume rm restored",
    },
    {
      name: "overwrite",
      prepare: inVolume("mkdir a && echo old | tee a/0 kept"),
      command: `tsctl volume restore --force -i ${dir}/volume.tar restored`,
      isAbsent: inVolume('test "$(cat a/* kept | xargs)" = "old old"'),
      isComplete: `${hasFiles("-v restored:/files", FILES)} && ${inVolume("grep old kept")}`,
      remove: "docker volume rm restored",
    },
  ];
};
