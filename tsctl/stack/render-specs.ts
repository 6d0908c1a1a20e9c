// The output of `stack config --format json`.
import type { Stack } from "#specs/stack/parse.ts";
import { plain } from "#tsctl/output/plain.ts";

/** The specs of the networks and services as JSON. Secrets and configs are left out, because their specs contain the data. */
export const renderSpecs = ({ name, networks, services }: Stack): string =>
  `${JSON.stringify(plain({ name, networks, services }), null, 2)}\n`;
