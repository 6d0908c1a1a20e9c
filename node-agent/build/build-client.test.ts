import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { type BuildImageRequest, BuildStart } from "#proto/gen/node.ts";
import { followClient } from "./build-client.ts";

describe("the client of a build", () => {
  /** @param known what the client answers. It never answers a question for "silence" */
  const follow = (start: Partial<BuildStart>, known: readonly string[] = []) => {
    const requests = createQueue<BuildImageRequest>();
    const asked: string[] = [];
    const cancelling = new AbortController();
    const client = followClient(
      BuildStart.fromPartial(start),
      requests[Symbol.asyncIterator](),
      (output) => {
        const id = output?.$case === "question" ? output.value.subject!.value : "";
        asked.push(id);
        const data = known.includes(id) ? Buffer.from(id) : undefined;
        if (id !== "silence") requests.push({ input: { $case: "answer", value: { data } } });
      },
      cancelling.signal,
    );
    return { client, asked, requests, cancelling };
  };

  it("is not asked unless it has offered to answer", async () => {
    const { client, asked } = follow({ secrets: { a: Buffer.from("1") } });
    expect(await Promise.all(["a", "b"].map(client.secret))).to.deep.equal([Buffer.from("1"), undefined]);
    expect(await client.registryAuth("docker.io")).to.equal(undefined);
    expect(asked).to.deep.equal([]);
  });

  it("is asked for secrets, and for credentials that it has not sent", async () => {
    const registryAuth = [{ registry: "sent", data: Buffer.from("1") }];
    const { client, asked } = follow({ answersQuestions: true, registryAuth }, ["b", "other"]);
    expect(await Promise.all(["a", "b", "a"].map(client.secret))).to.deep.equal([
      undefined,
      Buffer.from("b"),
      undefined,
    ]);
    expect(`${await client.registryAuth("sent")} ${await client.registryAuth("other")}`).to.equal("1 other");
    expect(asked).to.deep.equal(["a", "b", "other"]);
  });

  it("is not waited for when it has gone, or the build is cancelled", async () => {
    const [gone, cancelled] = [follow({ answersQuestions: true }), follow({ answersQuestions: true })];
    const secrets = [gone, cancelled].map(({ client }) => client.secret("silence").catch(({ name }) => name));
    await new Promise(setImmediate);
    gone.requests.fail(new Error("lost"));
    cancelled.cancelling.abort();
    expect(await Promise.all(secrets)).to.deep.equal([undefined, "AbortError"]);
  });

  it("is not asked for any number of secrets", async () => {
    const ids = Array.from({ length: 201 }, (_, i) => `s${i}`);
    const refusal = Promise.all(ids.map(follow({ answersQuestions: true }).client.secret));
    expect(await refusal.catch(({ message }) => message)).to.contain("Use at most 200");
  });
});
