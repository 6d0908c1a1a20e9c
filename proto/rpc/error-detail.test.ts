import { Metadata, type ServiceError } from "@grpc/grpc-js";
import { expect } from "chai";
import { fieldError, issueOf, renameFields, TswarmError, validationError } from "#base/errors.ts";
import { ErrorDetail } from "#proto/gen/control.ts";
import { isNot } from "#proto/model/reasons.ts";
import { fromErrorDetail, toErrorDetail } from "#proto/rpc/error-detail.ts";
import { isLostConnection, LOST } from "#proto/rpc/lost-connection.ts";
import { forwardedError, fromServiceError } from "#proto/rpc/status.ts";

const encoded = (error: TswarmError) => Buffer.from(ErrorDetail.encode(toErrorDetail(error)).finish());
const received = (error: TswarmError) => fromErrorDetail(ErrorDetail.decode(encoded(error)));
const many = (field: string, value: string) =>
  validationError("invalid", "The service", Array(25).fill(issueOf(field, isNot(value, "a signal"), value)));

describe("errors that cross gRPC", () => {
  it("fit into the trailers with their codes, also if each character has three bytes", () => {
    const error = many("語".repeat(10_000), "語".repeat(10_000));
    expect(encoded(error).toString("base64").length).to.be.below(60 << 10);
    expect(received(error).issues[19]!.info!.code).to.equal("invalid_value");
  });

  it("have the same message with other names of fields", () =>
    expect(renameFields(received(many("a", "a: x")), () => "b").message).to.equal(many("b", "a: x").message));

  it("get other names of fields if their issues have no codes", () => {
    const issues = ["a", "b"].map((field) => ({ field, reason: "it is empty", remedy: "Set it" }));
    const error = received(new TswarmError("invalid", "any words", { issues }));
    expect(renameFields(error, (field) => `--${field}`).message).to.equal(
      "The request has 2 problems:\n--a: it is empty. Set it.\n--b: it is empty. Set it.",
    );
  });

  it("report a lost connection in any words, also as the cause of another error", () => {
    const lost = new TswarmError("unavailable", { ...LOST, text: "other words" });
    expect(isLostConnection(received(fieldError("unavailable", "a", "b", "c", lost)))).to.equal(true);
    expect(isLostConnection(received(new TswarmError("unavailable", "no quorum")))).to.equal(false);
  });

  it("report a connection that a forwarding manager has lost", () => {
    const sent = forwardedError({ code: 1, details: "Call cancelled", metadata: new Metadata() } as ServiceError);
    expect(isLostConnection(fromServiceError({ ...sent, details: "other words" } as ServiceError))).to.equal(true);
  });
});
