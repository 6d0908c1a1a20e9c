import { expect } from "chai";
import { containerSettings } from "#engine-api/translate/container/settings.ts";
import { checkUpdatable } from "#engine-api/translate/container/unsupported-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";

describe("limits for disks in HostConfig", () => {
  const limit = (Rate: number) => [{ Path: "/dev/sda", Rate }];
  const read = (HostConfig: object) => containerSettings.read(fieldsOf({ HostConfig }), {});
  const host = {
    BlkioDeviceReadBps: limit(2),
    BlkioDeviceWriteBps: limit(3),
    BlkioDeviceReadIOps: limit(4),
    BlkioDeviceWriteIOps: limit(5),
  };

  it("are read back as they were written", () =>
    expect(containerSettings.write(read(host), {}).HostConfig).to.deep.equal(host));

  it("can't be negative", () => expect(() => read({ BlkioDeviceReadBps: limit(-1) })).to.throw("Rate: -1 is negative"));

  it("are refused in an update, unless they are empty", () => {
    for (const [name, value] of Object.entries(host)) {
      expect(() => checkUpdatable(fieldsOf({ [name]: value }))).to.throw("Create the container again");
      expect(() => checkUpdatable(fieldsOf({ [name]: [] }))).not.to.throw();
    }
  });
});
