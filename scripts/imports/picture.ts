// Compares the picture of the folders in docs/architecture.md with the imports in the code.
import { PRODUCT } from "./rules.ts";
import { type Source, within } from "./sources.ts";

/** Almost all folders import these. The picture has them in a box, and only draws the arrows that begin there. */
const SHARED = ["base", "proto", "specs", "net/model", "net/ipam"];

const boxOf = (path: string): string =>
  within(path, ["net/model", "net/ipam"]) ? "net/model" : path.split("/", 1)[0]!;

const arrowsInCode = (sources: readonly Source[]): Set<string> =>
  new Set(
    sources
      .filter(({ path }) => within(path, PRODUCT))
      .flatMap(({ path, files }) =>
        files
          .filter((file) => boxOf(file) !== boxOf(path) && (within(path, SHARED) || !within(file, SHARED)))
          .map((file) => `${boxOf(path)} --> ${boxOf(file)}`),
      ),
  );

/** Reads Mermaid's lines "a --> b & c" and "a -->|label| b". */
const arrowsInPage = (page: string): Set<string> =>
  new Set(
    [...page.matchAll(/^ *(\S+) -->(?:\|.*\|)? (.*)$/gm)].flatMap(([, from, targets]) =>
      targets!.split(" & ").map((to) => `${from} --> ${to}`),
    ),
  );

export const errorsInPicture = (page: string, sources: readonly Source[]): string[] => {
  const [real, drawn] = [arrowsInCode(sources), arrowsInPage(page)];
  return [
    ...[...real].filter((arrow) => !drawn.has(arrow)).map((arrow) => `add "${arrow}" to the picture`),
    ...[...drawn].filter((arrow) => !real.has(arrow)).map((arrow) => `remove "${arrow}" from the picture`),
  ];
};
