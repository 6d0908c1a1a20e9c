/**
 * `file`: the name for messages, empty if there is only one file. `line` and `column`: where the item or key begins, from
 * 1.
 */
export type Place = { readonly file: string; readonly line: number; readonly column: number };

/** Such as "line 7, column 3" or "line 7, column 3 of base.yaml". */
export const placeText = ({ file, line, column }: Place): string =>
  `line ${line}, column ${column}${file === "" ? "" : ` of ${file}`}`;
