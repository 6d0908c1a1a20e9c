import { specName } from "#proto/model/object-names.ts";
import type { Draft } from "#specs/stack/parse.ts";
import type { Deployed } from "#specs/stack/shipping/decide.ts";
import { possibleLeftovers } from "#specs/stack/shipping/ship.ts";
import type { Cli } from "#tsctl/cli.ts";
import { listStackServices } from "#tsctl/stack/members.ts";

/** What the cluster has of the stack's relative bind mounts. */
export const deployedFor = async (cli: Cli, { name: stack, sources, volumes }: Draft): Promise<Deployed> => {
  const found = (await listStackServices(cli, stack)).map(({ service }) => service!);
  const services = new Map(
    found.flatMap(({ spec, pendingDelete }) => (pendingDelete ? [] : [[specName(spec), spec!]])),
  );
  const names = possibleLeftovers(sources.local, { stack, volumes }, services);
  if (names.length === 0) return { services, volumes: new Set() };
  const listed = await (await cli.control()).listVolumes({ filters: [{ key: "name", values: names }], size: false });
  return { services, volumes: new Set(listed.volumes.flatMap(({ name }) => (names.includes(name) ? name : []))) };
};
