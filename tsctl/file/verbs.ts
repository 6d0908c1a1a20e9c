// The commands `tsctl secret …` and `tsctl config …`. Both kinds are files that the managers give to containers.

import { renameFields, TswarmError, undefinedIfMissing } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { isSameName } from "#base/text/same-name.ts";
import { type FileReference, type Service, type SharedFile, SharedFileSpec } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { labelPairs } from "#specs/flags/pairs.ts";
import type { Verb } from "#tsctl/cli.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach, findEach } from "#tsctl/output/each.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { ago } from "#tsctl/output/human.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { collect, type ListOptions, listOptions, printList, shortId, toFilters } from "#tsctl/output/list.ts";
import { plain } from "#tsctl/output/plain.ts";
import { waitForRoutes } from "#tsctl/route/urls.ts";
import { type FollowOptions, followServices } from "#tsctl/service/follow.ts";
import { followOptions } from "#tsctl/service/options.ts";
import { countUnplaced } from "#tsctl/service/unplaced.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

export type FileKind = "secret" | "config";

const LAYOUT = {
  headers: { ID: "ID", Name: "NAME", CreatedAt: "CREATED", UpdatedAt: "UPDATED" },
  columns: ["ID", "Name", "CreatedAt", "UpdatedAt"],
  key: "ID",
};

const SOURCE = 'path of the file, "-" for standard input';

/** Makes errors about the content begin with its file. */
const namingFile =
  (path: string) =>
  (error: unknown): never => {
    const name = path === "-" ? "standard input" : path;
    throw renameFields(TswarmError.from(error), (field) => (field === "data" ? `content of ${name}` : field));
  };

const create =
  (kind: FileKind): Verb =>
  (noun, cli) =>
    noun
      .command("create")
      .description(`Create a ${kind} from a file`)
      .argument("<name>", `name of the ${kind}`)
      .argument("<file>", SOURCE)
      .option("-l, --label <key=value>", "add a label (repeatable)", collect)
      .option("--template-driver <driver>", "expand templates in the file for each task: golang")
      .action(async (name: string, path: string, options: { label?: readonly string[]; templateDriver?: string }) => {
        const data = Buffer.from(await readFileOf(cli, "FILE", path));
        const annotations = { name, labels: labelPairs("--label", options.label ?? []) };
        const spec = SharedFileSpec.fromPartial({
          annotations,
          secret: kind === "secret",
          data,
          templateDriver: options.templateDriver ?? "",
        });
        const { file } = await (await cli.control()).createFile({ spec }).catch(namingFile(path));
        cli.out.write(`${file!.id}\n`);
      });

const ls =
  (kind: FileKind): Verb =>
  (noun, cli) =>
    listOptions(LAYOUT, noun.command("ls").alias("list").description(`List ${kind}s`), ["id", "name", "label"]).action(
      async (options: ListOptions) => {
        const request = { secret: kind === "secret", filters: toFilters(options.filter) };
        const { files } = await (await cli.control()).listFiles(request);
        const rows = files
          .map(({ id, meta, spec }) => ({
            ID: shortId(id, options),
            Name: specName(spec),
            CreatedAt: ago(meta?.createdAt ?? 0, cli.now()),
            UpdatedAt: ago(meta?.updatedAt ?? 0, cli.now()),
          }))
          .sort((a, b) => naturalOrder(a.Name, b.Name));
        printList(cli, LAYOUT, rows, options);
      },
    );

/** Clients don't get the data of secrets. That of configs is shown in base64, as in Docker. */
const shown = (file: SharedFile, services: readonly string[]): object => {
  const { spec, ...rest } = plain(file) as { readonly spec: Record<string, unknown> };
  const { data: _, secret, ...described } = spec;
  const data = file.spec!.data;
  return { ...rest, spec: secret ? described : { ...described, data: data.toString("base64") }, services };
};

const pretty = ({ id, meta, spec }: SharedFile, services: readonly string[]): string => {
  const fields = renderFields([
    ["ID", id],
    ["Name", specName(spec)],
    ["Labels", spec?.annotations?.labels],
    ["Template", spec?.templateDriver],
    ["Created at", new Date(meta?.createdAt ?? 0).toISOString()],
    ["Updated at", new Date(meta?.updatedAt ?? 0).toISOString()],
    ["Services", services.join(", ")],
  ]);
  // Viewers get no data.
  return spec?.secret || !spec?.data.length
    ? fields
    : `${fields}Data:\n${spec?.data.toString("utf8").replace(/\n?$/, "\n")}`;
};

const inspect =
  (kind: FileKind): Verb =>
  (noun, cli) =>
    inspectOptions(
      "{{.ID}}",
      noun.command("inspect").description(`Show details of ${kind}s, and the services that use them`),
    )
      .argument(`<${kind}...>`, "name, id or unique prefix of an id")
      .option("--pretty", "show as text")
      .action(async (refs: string[], options: InspectOptions & { pretty?: true }) => {
        const control = await cli.control();
        const found = await findEach(cli, refs, (ref) => control.getFile({ secret: kind === "secret", ref }));
        if (options.pretty) for (const { file, services } of found) cli.out.write(pretty(file!, services));
        else {
          const objects = found.map(({ file, services }) => shown(file!, services));
          await printWithDockerPaths(cli, objects, options, (docker) =>
            found.map(({ file }) => docker.fileToDocker(file!)),
          );
        }
      });

const rm =
  (kind: FileKind): Verb =>
  (noun, cli) =>
    noun
      .command("rm")
      .alias("remove")
      .description(`Remove ${kind}s that no service uses`)
      .argument(`<${kind}...>`, "name, id or unique prefix of an id")
      .action(async (refs: string[]) => {
        const control = await cli.control();
        await changeEach(cli, refs, async (ref) => {
          const { warnings } = await control.removeFile({ secret: kind === "secret", ref });
          warn(cli, ...warnings);
        });
      });

const rotate =
  (kind: FileKind): Verb =>
  (noun, cli) =>
    followOptions(timeoutOption(noun.command("rotate")))
      .description(`Replace the content of a ${kind}, and wait until the services that use it are updated`)
      .argument(`<${kind}>`, "name, id or unique prefix of an id")
      .argument("<file>", SOURCE)
      .action(async (ref: string, path: string, options: FollowOptions & { detach?: true }) => {
        const data = Buffer.from(await readFileOf(cli, "FILE", path));
        const control = await cli.control();
        const secret = kind === "secret";
        const before = options.detach ? undefined : await undefinedIfMissing(control.getFile({ secret, ref }));
        const unplaced = await countUnplaced(cli, before?.services ?? []);
        const rotation = await control.rotateFile({ secret, ref, data }).catch(namingFile(path));
        const { file, services, userIds, routedIds, warnings } = rotation;
        warn(cli, ...warnings);
        cli.out.write(`${ref}\n`);
        for (const service of services) cli.out.write(`Updating service ${service}\n`);
        if (options.detach) return;
        const readUsers = async (ids = userIds): Promise<Service[]> => {
          const users: Service[] = [];
          for (const id of ids) {
            const found = await undefinedIfMissing(control.getService({ ref: id }));
            if (found !== undefined) users.push(found.service!);
          }
          return users;
        };
        const following = { ...options, unplaced, ignoresEarlierRollback: true, awaitsRotation: secret };
        // Scripts read the lines above, so the progress goes elsewhere.
        if ((await followServices({ ...cli, out: cli.err }, await readUsers(), following)) !== "stable") return;
        await waitForRoutes(cli, await readUsers(routedIds));
        const isOther = ({ id, name }: FileReference): boolean =>
          isSameName(name, specName(file!.spec)) && id !== file!.id;
        const others = (await readUsers()).filter(({ spec }) => spec!.task!.container![`${kind}s`].some(isOther));
        if (others.length > 0)
          throw new TswarmError(
            "conflict",
            `another change has given ${others.map(objectName).join(", ")} another version of ${kind} ${ref}`,
          );
      });

export const fileVerbs = (kind: FileKind): readonly Verb[] =>
  [create, ls, inspect, rotate, rm].map((verb) => verb(kind));
