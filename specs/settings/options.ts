// The type of a setting that has several named options: "a=1,b=2" as a flag, and a mapping in a stack file.
import { issueOf } from "#base/errors.ts";
import { splitFields } from "#specs/flags/csv.ts";
import { splitPair } from "#specs/quantities.ts";
import { keys } from "#specs/stack/key-set.ts";
import { fields, isNothing } from "#specs/stack/reader.ts";
import type { Scalar } from "./setting.ts";

/** The value of the flag that removes the setting. */
const OFF = "off";

type Option<T> = { [Field in keyof T]-?: readonly [field: Field, type: Scalar<T[Field]>] }[keyof T];

type Declaration<T> = {
  /** The key of the setting in stack files. */
  readonly name: string;
  /** By their keys in stack files. Flags may have "-" for "_". */
  readonly options: Readonly<Record<string, Option<T>>>;
  readonly preset: T;
  /** The value that `withDefaults` removes. */
  readonly none: T;
};

export const namedOptions = <T extends object>({ name, options, preset, none }: Declaration<T>): Scalar<T> => {
  const all = Object.entries(options).map(([key, [field, type]]) => ({ key, field, type: type as Scalar<unknown> }));
  const names = Object.keys(options);
  return {
    shape: "scalar",
    placeholder: "<options>",
    options: names,
    fromFlag(read, flag, written) {
      if (written === OFF) return none;
      const value = { ...preset };
      for (const [key, text] of splitFields(written).map(splitPair)) {
        const option = all.find((each) => each.key === key.trim().replaceAll("-", "_"));
        const remedy = `Write KEY=VALUE with the keys ${names.join(", ")}, or ${OFF}`;
        if (option === undefined) read.issues.push(issueOf(flag, `"${key}" is not an option`, remedy));
        else Object.assign(value, { [option.field]: option.type.fromFlag(read, `${flag} ${key}`, text) });
      }
      return value;
    },
    fromStack(written) {
      const given = fields(written, keys(name, names));
      const value = { ...preset };
      for (const { key, field, type } of all)
        if (!isNothing(given[key])) Object.assign(value, { [field]: type.fromStack(given[key]) ?? preset[field] });
      return value;
    },
    render: (value) =>
      all
        .filter(({ field }) => value[field] || preset[field])
        .map(({ key, field, type }) => `${key}=${type.render(value[field])}`)
        .join(","),
  };
};
