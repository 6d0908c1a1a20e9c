import { readFileSync } from "node:fs";
import { expect } from "chai";
import { SETTINGS } from "#specs/settings/table.ts";
import type { Keys } from "#specs/stack/key-set.ts";
import * as tables from "#specs/stack/keys.ts";
import { SERVICE_KEYS } from "#specs/stack/service/service-keys.ts";

const reference = readFileSync(new URL("../../docs/reference/stack-files.md", import.meta.url), "utf8");
const sections = new Map(
  reference
    .split(/^## Keys of /m)
    .slice(1)
    .map((section) => [section.split("\n", 1)[0]!, section]),
);
const quoted = (text: string): string[] => [...text.matchAll(/`([^`]+)`/g)].map((match) => match[1]!).sort();
/** The keys in a sentence such as "Refused: `a`, `b`." */
const listed = (section: string, word: string): string[] =>
  quoted(new RegExp(`^${word}: ([^.]*)\\.`, "m").exec(section)?.[1] ?? "");

/** The keys of settings, and the ignored keys of services, are in docs/reference/settings.md, which is generated. */
const isSetting = (path: string, key: string): boolean => {
  const full = path === "" ? key : `${path}.${key}`;
  return SETTINGS.some(({ stack }) => stack === full || stack?.startsWith(`${full}.`));
};
const ofService = Object.entries(SERVICE_KEYS).map(([path, keys]): Keys<string> => {
  const own = Object.keys(keys.supported).filter((key) => !isSetting(path, key));
  return { ...keys, ignored: [], supported: Object.fromEntries(own.map((key) => [key, true as const])) };
});
const mappings: readonly Keys<string>[] = [
  ...Object.values(tables),
  ...ofService.filter(({ supported, refused }) => Object.keys({ ...supported, ...refused }).length > 0),
];

describe("reference of stack files", () => {
  it("has exactly one section for each mapping", () =>
    expect([...sections.keys()].sort()).to.deep.equal(mappings.map(({ name }) => name).sort()));

  for (const keys of mappings)
    it(`lists the keys of ${keys.name}`, () => {
      const section = sections.get(keys.name) ?? "";
      const firstColumn = [...section.matchAll(/^\| (`[^|]*) \|/gm)].flatMap((match) => quoted(match[1]!));
      expect(firstColumn.sort()).to.deep.equal(Object.keys(keys.supported).sort());
      expect(listed(section, "Ignored with a warning")).to.deep.equal([...(keys.ignored ?? [])].sort());
      expect(listed(section, "Refused")).to.deep.equal(Object.keys(keys.refused ?? {}).sort());
    });
});
