// Shared by all commands that print lists: filters, and output as a table, JSON lines, a template or ids only.

import { type Command, Option } from "commander";
import { fieldError } from "#base/errors.ts";
import type { Filter } from "#proto/gen/control.ts";
import { apiFilters, labelAlternatives } from "#specs/filters.ts";
import { splitPair } from "#specs/quantities.ts";
import type { Cli, Output } from "#tsctl/cli.ts";
import { paintState } from "#tsctl/output/colours.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { layoutTable } from "#tsctl/output/table.ts";
import { linePrinter, parseTemplate, renderHeader, renderTemplate } from "#tsctl/output/template.ts";

export type ListOptions = { format?: string; quiet?: boolean; trunc: boolean; filter: string[] };

/** `headers`: the column header of each field, by its name in templates. `columns`: the fields of the default table. */
export type ListLayout = {
  readonly headers: Readonly<Record<string, string>>;
  readonly columns: readonly string[];
  /** The field that -q prints. */
  readonly key: string;
  /** The field that is cut when the table is wider than the terminal, unless --no-trunc is given. */
  readonly flexible?: string;
  /** Fields with a state, which is coloured on a terminal. */
  readonly states?: readonly string[];
};

export type Row = Readonly<Record<string, string | number | boolean>>;

export const collect = (value: string, previous: string[] = []): string[] => [...previous, value];

/** Collects "key=value" filters. Throws `invalid` for other keys than `keys`. */
export class FilterOption extends Option {
  readonly keys: readonly string[];

  constructor(flags: string, filters: readonly string[]) {
    super(`${flags} <key=value>`, `filter by ${filters.join(", ")} (repeatable)`);
    this.keys = filters.map((filter) => filter.split(" ", 1)[0]!);
    this.default([]).argParser((value: string, previous: string[]): string[] => {
      const key = splitPair(value)[0];
      if (value.includes("=") && !this.keys.includes(key))
        throw fieldError("invalid", "--filter", `there is no filter "${key}"`, `Use ${filters.join(", ")}`);
      return [...previous, value];
    });
  }
}

/** @param filters the supported keys, each optionally with a hint: "status (created, running, exited)" */
export const filterOption = (command: Command, flags: string, filters: readonly string[]): Command =>
  command.addOption(new FilterOption(flags, filters));

/** Adds the options that every list has. Adds --filter only if there are `filters`. */
export const listOptions = ({ columns }: ListLayout, command: Command, filters: readonly string[] = []): Command => {
  const example = columns.slice(0, 2).map((field) => `{{.${field}}}`);
  command
    .option("--format <format>", `"json", "table TEMPLATE" or a template such as "${example.join(" ")}"`)
    .option("-q, --quiet", "show only ids")
    .option("--no-trunc", "don't truncate output");
  return filters.length > 0 ? filterOption(command, "-f, --filter", filters) : command;
};

/** The values of "key=value" filters, by key. */
const parseFilters = (written: readonly string[]): Map<string, string[]> => {
  const byKey = new Map<string, string[]>();
  for (const filter of written) {
    const [key, value] = splitPair(filter);
    if (key === "" || !filter.includes("="))
      throw fieldError("invalid", "--filter", `"${filter}" is not a filter`, 'Write it like "name=web"');
    byKey.set(key, [...(byKey.get(key) ?? []), value]);
  }
  return byKey;
};

/** As in Docker, an object must have all labels. Unlike there, several values of one label are alternatives. */
export const toFilters = (written: readonly string[]): Filter[] =>
  [...parseFilters(written)].flatMap(([key, given]) =>
    key === "label" || key === "node.label"
      ? labelAlternatives(given).map((values) => ({ key, values }))
      : apiFilters(new Map([[key, given]])),
  );

export const shortId = (id: string, options: { trunc: boolean }): string => (options.trunc ? id.slice(0, 12) : id);

export const shortText = (text: string, most: number, options: { trunc: boolean }): string =>
  options.trunc && text.length > most ? `${text.slice(0, most - 1)}…` : text;

export const isTable = (format: string | undefined): boolean => format === undefined || /^table(\s|$)/.test(format);

/**
 * Formats rows as a table. `format` is undefined or "table TEMPLATE", a template whose fields are separated by tabs.
 * Control characters in the cells are escaped. The result contains some if the output has colours.
 */
export const formatTable = (
  out: Pick<Output, "columns" | "hasColours">,
  layout: ListLayout,
  rows: readonly Row[],
  { format, trunc }: Pick<ListOptions, "format" | "trunc">,
): string => {
  const written = format?.slice("table".length).trim();
  const source = written ? written : layout.columns.map((field) => `{{.${field}}}`).join("\t");
  const template = parseTemplate(source);
  const cells = (row: Row) =>
    Object.fromEntries(Object.entries(row).map(([k, v]) => [k, typeof v === "string" ? escapeLine(v) : v]));
  const header = renderHeader(template, layout.headers).split("\t");
  const lines = rows.map((row) => renderTemplate(template, cells(row)).split("\t"));
  const columnOf = (field: string): number => header.indexOf(layout.headers[field]!);
  const states = out.hasColours ? (layout.states ?? []).map(columnOf) : [];
  return layoutTable([header, ...lines], {
    width: out.columns,
    ...(layout.flexible !== undefined && trunc && { flexible: columnOf(layout.flexible) }),
    paint: (cell, column) => (states.includes(column) ? paintState(cell) : cell),
  });
};

/** Prints rows in the format that the user chose. */
export const printList = (cli: Cli, layout: ListLayout, rows: readonly Row[], options: ListOptions): void => {
  const { format } = options;
  if (options.quiet && format === undefined) {
    for (const row of rows) cli.out.write(`${row[layout.key]}\n`);
    return;
  }
  if (format !== undefined && !isTable(format)) {
    linePrinter(cli.out, format)(rows);
    return;
  }
  // Write bytes, because strings are escaped and colours are control characters.
  cli.out.write(Buffer.from(formatTable(cli.out, layout, rows, options)));
};
