// The commands that show users.
import { fieldError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import type { User } from "#proto/gen/types.ts";
import { noSuch } from "#proto/model/reasons.ts";
import { isExpired, userName } from "#proto/model/user.ts";
import { grantFlag } from "#specs/grants.ts";
import type { Verb } from "#tsctl/cli.ts";
import { findEach } from "#tsctl/output/each.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { ago, durationText } from "#tsctl/output/human.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";

const LAYOUT = {
  headers: { Name: "NAME", Role: "ROLE", Stacks: "STACKS", Grants: "GRANTS", Token: "TOKEN", CreatedSince: "CREATED" },
  columns: ["Name", "Role", "Stacks", "Grants", "Token", "CreatedSince"],
  key: "Name",
};

const stacksText = ({ spec }: User): string => spec!.stacks.join(", ") || "all";

/** @param caDigests of the CAs that the cluster has, if they are known. The last one is the newest */
const tokenText = (user: User, now: number, caDigests?: readonly string[]): string => {
  const caDigest = user.token?.caDigest;
  if (isExpired(user, now)) return `expired ${ago(user.expiresAt, now)}`;
  if (user.hasCertificate) return "none, but a certificate";
  if (caDigest && caDigests && caDigest !== caDigests.at(-1))
    return caDigests.includes(caDigest) ? "ends with the rotation of the CA" : "of a former CA";
  return user.expiresAt === 0 ? "never expires" : `expires in ${durationText(user.expiresAt - now)}`;
};

const timeOrEmpty = (at: number | undefined): string => (at ? new Date(at).toISOString() : "");

const details = (user: User) => ({
  ...user.spec,
  hasCertificate: user.hasCertificate,
  createdAt: timeOrEmpty(user.meta?.createdAt),
  issuedAt: timeOrEmpty(user.issuedAt),
  expiresAt: timeOrEmpty(user.expiresAt),
});

export const userLs: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("ls").alias("list").description("List users")).action(
    async (options: ListOptions) => {
      const { users, caDigests } = await (await cli.control()).listUsers({});
      const rows = users.map((user) => ({
        Name: userName(user),
        Role: user.spec!.role,
        Stacks: stacksText(user),
        Grants: user.spec!.grants.length,
        Token: tokenText(user, cli.now(), caDigests),
        CreatedSince: ago(user.meta!.createdAt, cli.now()),
      }));
      printList(
        cli,
        LAYOUT,
        rows.sort((a, b) => naturalOrder(a.Name, b.Name)),
        options,
      );
    },
  );

export const userInspect: Verb = (noun, cli) =>
  inspectOptions("{{.Role}}", noun.command("inspect").description("Show the rights of users"))
    .argument("<name...>")
    .action(async (names: string[], options: InspectOptions) => {
      const { users } = await (await cli.control()).listUsers({});
      const found = await findEach(cli, names, async (name) => {
        const user = users.find((each) => userName(each) === name);
        if (user === undefined) throw fieldError("not_found", "user", noSuch("user", name), "See `tsctl user ls`");
        return details(user);
      });
      printInspect(cli, found, options);
    });

export const whoami: Verb = (program, cli) =>
  inspectOptions("{{.Name}}", program.command("whoami").description("Show your user and its rights")).action(
    async (options: InspectOptions) => {
      const user = (await (await cli.control()).getCaller({})).user!;
      if (options.format !== undefined) return printInspect(cli, [details(user)], options);
      cli.out.write(
        renderFields([
          ["Name", userName(user)],
          ["Role", user.spec!.role],
          ["Stacks", stacksText(user)],
          ["Grants", user.spec!.grants.map(grantFlag).join(" ")],
          ["Token", user.token ? tokenText(user, cli.now()) : ""],
        ]),
      );
    },
  );
