// Secrets and configs.

import { fieldError } from "#base/errors.ts";
import { refuseIfSet } from "#engine-api/translate/container/unsupported-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { type SharedFile, SharedFileSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

/** Reads the body of a request to create or update a secret or config. The data is in Base64. */
export const fileFromDocker = (body: Record<string, unknown>, secret: boolean): SharedFileSpec => {
  const fields = fieldsOf(body);
  const driver = fields.object("Driver").text("Name");
  if (driver !== "")
    throw fieldError("invalid", "Driver", `plugin "${driver}" not found`, "Leave it out, and send the data");
  for (const name of ["Driver", "Templating"]) refuseIfSet(fields.object(name), "Options", "Leave it out");
  if (!/^[\w+/\r\n-]*={0,2}$/.test(fields.text("Data").trimEnd()))
    throw fieldError("invalid", "Data", "illegal base64 data", "Encode the file in Base64");
  return SharedFileSpec.fromPartial({
    annotations: { name: fields.text("Name"), labels: fields.map("Labels") },
    secret,
    data: Buffer.from(fields.text("Data"), "base64"),
    templateDriver: fields.object("Templating").text("Name"),
  });
};

/** Clients get the data of configs, but not of secrets. */
export const fileToDocker = (file: SharedFile): object => {
  const { annotations, secret, data, templateDriver } = file.spec ?? SharedFileSpec.fromPartial({});
  return {
    ...metaToDocker(file),
    Spec: {
      Name: specName(file.spec),
      Labels: annotations?.labels ?? {},
      ...(!secret && data.length > 0 && { Data: Buffer.from(data).toString("base64") }),
      ...(templateDriver !== "" && { Templating: { Name: templateDriver } }),
    },
  };
};
