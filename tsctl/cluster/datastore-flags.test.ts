import { expect } from "chai";
import { InitResponse } from "#proto/gen/node.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const init = async (flags: string) => {
  const sent = [];
  const local = {
    async init({ datastore }) {
      sent.push(datastore);
      return InitResponse.create();
    },
  };
  const files = { "/pem": Buffer.from("\ufeffone\r\ntwo\r\n", "utf16le"), "/empty": "" };
  return { sent, ...(await tsctl(new FakeCluster(), ["cluster", "init", ...flags.split(" ")], { files, local })) };
};

describe("the flags for a datastore", () => {
  for (const [flags, expected] of [
    [
      "etcd://a,b:12379,[fd00::1],a",
      { endpoints: ["a:2379", "b:12379", "[fd00::1]:2379"], prefix: "/tswarm", tls: false },
    ],
    ["https://a:2379/,https://b:2379", { endpoints: ["a:2379", "b:2379"], tls: true }],
    ["etcd://a --datastore-ca /pem --datastore-prefix /x/y/", { caPem: "one\ntwo\n", tls: true, prefix: "/x/y" }],
  ] as const)
    it(`accept ${flags}`, async () => {
      expect((await init(`--datastore ${flags}`)).sent[0]).to.deep.include(expected);
    });

  for (const [flags, expected] of [
    ["--datastore=", "must begin with etcd://"],
    ["--datastore etcd://a:70000", "not a host with a port"],
    ["--datastore etcd://a,", "not a host with a port"],
    ["--datastore http://a,https://b", "not a host with a port"],
    ["--datastore etcd://user:hunter2@a", "passwords are not supported"],
    ["--datastore http://a --datastore-ca /pem", "uses no certificates"],
    ["--datastore etcd://a --datastore-ca /empty", "is empty"],
    ["--datastore etcd://a --datastore-cert /pem", "datastore-key: it is missing"],
    ["--datastore etcd://a --datastore-prefix /a/@log", "datastore-prefix: it must have"],
    ["--datastore etcd://a --datastore-prefix=", "datastore-prefix: it must have"],
    ["--datastore-prefix /a", "--datastore: it is missing"],
  ])
    it(`refuse ${flags}`, async () => {
      const { sent, err } = await init(flags);
      expect(sent).to.deep.equal([]);
      expect(err).to.include(expected).and.not.include("hunter2");
    });
});
