// Loaded with `node --import` by `runMutated`. Applies the edits in MUTATION_EDITS (JSON) to the program.
import { installMutations } from "#test-cluster/simulators/kit/mutation.ts";

installMutations(JSON.parse(process.env.MUTATION_EDITS!));
