import type { ControlDefinition } from "#proto/gen/control.ts";

/** The managers look up the names of images in these calls. The client may have built or tagged one a moment ago. */
export const WITH_IMAGES: ReadonlySet<string> = new Set<keyof ControlDefinition["methods"]>([
  "runContainer",
  "findImage",
  "createService",
  "updateService",
  "deployStack",
  "planStack",
]);
