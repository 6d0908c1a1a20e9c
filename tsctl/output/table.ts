import { escapeLine } from "#tsctl/output/control-characters.ts";
import { stringWidth } from "#tsctl/output/string-width.cjs";

export type TableOptions = {
  /** Width of the terminal in characters. */
  readonly width?: number;
  /** Index of the column that is truncated if the table is wider than `width`. */
  readonly flexible?: number;
  /** Adds colours to a cell. Must not change its visible width. */
  readonly paint?: (cell: string, column: number) => string;
};

const GAP = 3;
const MIN_WIDTH = 10;
/**
 * Enough for reasons such as "no suitable node (port 8080/tcp in use on 3 nodes)". On a narrower terminal lines wrap,
 * which is better than a truncated reason.
 */
const MIN_FLEXIBLE = 60;

const NARROW = /^[ -~…]*$/;

/** The columns that a terminal needs for the text. */
const textWidth = (text: string): number => (NARROW.test(text) ? text.length : stringWidth(text));

/** The start of the text that fits into `room` columns. */
const startOf = (text: string, room: number): string => {
  if (NARROW.test(text)) return text.slice(0, room);
  let used = 0;
  for (const { segment, index } of new Intl.Segmenter().segment(text))
    if ((used += textWidth(segment)) > room) return text.slice(0, index);
  return text;
};

/** Truncates a cell to `room` columns. A quoted text keeps its closing quote. */
const cut = (cell: string, room: number): string => {
  if (textWidth(cell) <= room) return cell;
  const end = cell.endsWith('"') ? '…"' : "…";
  return `${startOf(cell, room - end.length)}${end}`;
};

/**
 * Formats rows as a table, as Docker does: columns are at least ten characters wide and separated by three spaces. Control
 * characters in the cells are escaped.
 */
export const layoutTable = (cells: readonly (readonly string[])[], options: TableOptions = {}): string => {
  const given = cells.map((row) => row.map(escapeLine));
  const { width = Number.MAX_SAFE_INTEGER, flexible, paint = (cell) => cell } = options;
  const columns = Math.max(...given.map((row) => row.length));
  const widthOf = (column: number, rows: readonly (readonly string[])[]): number => {
    const widest = rows.reduce((most, row) => Math.max(most, textWidth(row[column] ?? "")), 0);
    return column === columns - 1 ? widest : Math.max(MIN_WIDTH, widest + GAP);
  };
  const widths = Array.from({ length: columns }, (_, column) => widthOf(column, given));
  const others = widths.reduce((sum, each, column) => (column === flexible ? sum : sum + each), 0);
  const room = Math.max(MIN_FLEXIBLE, width - others - GAP);
  const rows = given.map((row) => row.map((cell, column) => (column === flexible ? cut(cell, room) : cell)));
  if (flexible !== undefined) widths[flexible] = widthOf(flexible, rows);
  return rows
    .map((row) => {
      const last = row.findLastIndex((cell) => cell.trimEnd() !== "");
      const cells = row.slice(0, last + 1).map((cell, column) => {
        const text = column === last ? cell.trimEnd() : cell;
        return paint(text, column) + (column === last ? "" : " ".repeat(widths[column]! - textWidth(text)));
      });
      return `${cells.join("")}\n`;
    })
    .join("");
};
