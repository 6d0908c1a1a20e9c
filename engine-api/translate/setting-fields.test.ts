import { expect } from "chai";
import { requestFields } from "#engine-api/testing/specification.ts";
import { createRequest } from "#engine-api/translate/container/create.ts";
import { containerInspect } from "#engine-api/translate/container/inspect.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { serviceFromDocker, serviceSpecToDocker } from "#engine-api/translate/services.ts";
import { PortMode, ServiceSpec, Task } from "#proto/gen/types.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { newServiceSpec } from "#specs/flags/service.ts";
import type { Setting } from "#specs/settings/setting.ts";
import { valueAt, withValue } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";

/** The flags without which a setting has no meaning. */
const NEEDS = {
  maxConcurrent: { mode: "replicated-job" },
  "task.restart.maxAttempts": { restartCondition: "on-failure" },
};

const specWith = ({ field, type, example }: Setting, written = example): ServiceSpec => {
  const read = type.fromFlag(flagReader(), "--flag", written, { env: {} });
  const base = newServiceSpec("web", [], NEEDS[field] ?? {}, { env: {} });
  return ServiceSpec.fromPartial(withValue(base, field, type.shape === "list" ? type.of(read) : read));
};

const sent = (json: object) => JSON.parse(JSON.stringify(json));

const isSpecified = (route: string, path: string): boolean =>
  requestFields(route).some((field) => `${field.path.join(".")}.`.toLowerCase().startsWith(`${path}.`.toLowerCase()));

describe("settings in Docker's API", () => {
  for (const setting of SETTINGS) {
    const { field, api = {} } = setting;
    const inService = api.task ? `TaskTemplate.${api.task}` : api.service;
    if (inService !== undefined)
      it(`${field} is ${inService} of a service, in both directions`, () => {
        const spec = specWith(setting);
        const json = sent(serviceSpecToDocker(spec));
        expect(valueAt(json, inService)).not.to.equal(undefined);
        expect(valueAt(serviceFromDocker(json), field)).to.deep.equal(valueAt(spec, field));
      });

    if (api.container !== undefined)
      it(`${field} is ${api.container} of a container, in both directions`, () => {
        expect(isSpecified("/containers/create", api.container)).to.equal(true);
        const spec = specWith(setting, field.endsWith(".exposedPorts") ? "80/tcp" : undefined);
        for (const port of spec.ports) port.mode = PortMode.HOST;
        const task = Task.fromPartial({ id: "t1", spec: spec.task, requestedPorts: spec.ports });
        const surroundings = { networks: new Map(), images: new Map(), volumes: new Map(), now: 0 };
        const { Config, HostConfig } = sent(containerInspect(task, surroundings));
        // The default size would come back as a mount.
        const copy = createRequest("copy", fieldsOf({ ...Config, HostConfig: { ...HostConfig, ShmSize: 0 } }), {});
        expect(valueAt({ task: copy.spec, ports: copy.ports }, field)).to.deep.equal(valueAt(spec, field));
      });
  }
});
