import { Option } from "commander";

/** Absent unless it is given, because older managers refuse fields that they don't know. */
export type OpeningFlag = { readonly allowOpening?: true | undefined };

export const allowOpeningOption = (): Option =>
  new Option("--allow-opening", "allow the change to remove a whole restriction, such as a policy or a password");
