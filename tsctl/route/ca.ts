import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";

export const routeCa: Verb = (noun, cli) =>
  noun
    .command("ca")
    .description("Print the certificate of the local CA, which signs those of names such as shop.test")
    .addHelpText(
      "after",
      "\nExample:\n  tsctl route ca > ca.pem\n  curl --cacert ca.pem --resolve shop.test:443:192.0.2.1 https://shop.test",
    )
    .action(async () => {
      const { localCaPem } = await (await cli.control()).listRoutes({ serviceIds: [] });
      if (localCaPem === "")
        throw fieldError(
          "not_found",
          "ca",
          "the cluster has no local CA, because no route has needed one",
          "Add one, as in `tsctl service update --publish-add shop.test:8000/https SERVICE`",
        );
      cli.out.write(`${localCaPem.trimEnd()}\n`);
    });
