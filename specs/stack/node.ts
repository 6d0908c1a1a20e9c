// The tree of a parsed stack file.

import type { Scalar } from "yaml";
import type { Problem } from "#base/errors.ts";
import type { Unset } from "#specs/stack/interpolate.ts";
import type { Place } from "#specs/stack/place.ts";

/** Tags of Compose: the value replaces that of earlier files (`!override`), or removes it (`!reset`). */
type Tagged = { readonly tag?: "!override" | "!reset" };
/**
 * `isNull`: the value is missing, `~` or `null`. Such a value is still a string if only a string makes sense.
 * `problem` and `unset` say why the variables in the text could not be replaced (variables.ts). The text is then as written.
 */
export type TextNode = Tagged & {
  readonly kind: "text";
  readonly text: string;
  readonly isNull: boolean;
  /** How the text is written: plain, with quotes or as a block. */
  readonly style?: Scalar.Type;
  readonly problem?: Problem;
  /** The variables in the text that are not set. */
  readonly unset?: readonly Unset[];
  /** The text as it was written, if a relative path in it was made absolute (paths.ts). */
  readonly relative?: string;
};
export type ListNode = Tagged & { readonly kind: "list"; readonly items: readonly Child[] };
export type MapNode = Tagged & { readonly kind: "mapping"; readonly entries: ReadonlyMap<string, Child> };
export type Node = TextNode | ListNode | MapNode;
/** `definesAnchor`: the value of this key, or a part of it, may be used elsewhere. */
export type Child = Place & { readonly node: Node; readonly definesAnchor?: true };
