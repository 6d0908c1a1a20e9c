// The reasons of errors and issues that programs tell apart. Codes and their arguments are part of the API.
import { declareCodes } from "#base/coded-text.ts";

export const REASONS = {
  connection_lost: "the connection was lost",
} as const;

export const { coded, argsOf } = declareCodes(REASONS);
