import { messageBytes } from "../message-bytes.ts";
import { TemplateError } from "./error.ts";
import { format, isTrue, type TemplateFunctions } from "./functions.ts";
import type { Expression, Node, Pipeline, Template } from "./parse.ts";

export type TemplateOptions = {
  readonly functions: TemplateFunctions;
  /** Returns a field of a value. Throws an Error with the reason if there is no such field. */
  readonly fieldOf: (value: unknown, name: string) => unknown;
  /** For templates of others, which could run for ever or fill the memory. */
  readonly budget?: Budget;
};

/** What is left for templates. Each execution reduces it, so several templates can share it. */
export type Budget = {
  /**
   * The number of texts, actions, values and items of ranges, each counted whenever it is executed. Large arguments of
   * functions and variables of distant blocks count as several.
   */
  steps: number;
  /** The length of the output, and of all texts that functions create. */
  length: number;
};

const unlimited = (): Budget => ({ steps: Number.POSITIVE_INFINITY, length: Number.POSITIVE_INFINITY });

const BYTES_PER_STEP = 100;
const SCOPES_PER_STEP = 8;

type Scope = { readonly values: Map<string, unknown>; readonly outer: Scope | undefined };
type Exit = "break" | "continue" | undefined;

/** The keys and values over which `range` iterates. */
const entriesOf = (value: unknown): readonly (readonly [unknown, unknown])[] => {
  if (value === undefined || value === null) return [];
  if (Array.isArray(value)) return [...value.entries()];
  if (typeof value !== "object") throw new Error("range needs a list");
  return Object.entries(value).sort(([a], [b]) => Number(a > b) - Number(a < b));
};

class Execution {
  readonly #options: TemplateOptions;
  readonly #budget: Budget;
  #scope: Scope;
  #out = "";

  constructor(data: unknown, options: TemplateOptions) {
    this.#options = options;
    this.#budget = options.budget ?? unlimited();
    const values = new Map([
      ["$", data],
      [".", data],
    ]);
    this.#scope = { values, outer: undefined };
  }

  run(template: Template): string {
    this.#block(template);
    return this.#out;
  }

  /** @return how the block was left, if a `break` or `continue` ended it */
  #block(nodes: Template): Exit {
    for (const node of nodes) {
      const exit = this.#node(node);
      if (exit !== undefined) return exit;
    }
    return undefined;
  }

  #node(node: Node): Exit {
    this.#countSteps(node.at);
    switch (node.kind) {
      case "text":
        return void this.#write(node.text, node.at);
      case "print": {
        const value = this.#pipeline(node.pipeline);
        if (node.pipeline.variables.length === 0) this.#write(format(value), node.at);
        return undefined;
      }
      case "break":
      case "continue":
        return node.kind;
      case "range":
        return this.#range(node);
      default:
        return this.#scoped(() => {
          const value = this.#pipeline(node.pipeline);
          if (!isTrue(value)) return this.#block(node.otherwise);
          if (node.kind === "with") this.#scope.values.set(".", value);
          return this.#block(node.body);
        });
    }
  }

  #range({ pipeline, body, otherwise, at }: Extract<Node, { kind: "if" | "with" | "range" }>): Exit {
    const value = this.#evaluate(pipeline.value);
    const entries = this.#explained(at, () => entriesOf(value));
    this.#countSteps(at, entries.length);
    if (entries.length === 0) return this.#scoped(() => this.#block(otherwise));
    for (const entry of entries) {
      const exit = this.#scoped(() => {
        // A single variable gets the value.
        for (const [i, name] of pipeline.variables.toReversed().entries())
          this.#set(name, entry[1 - i], pipeline.declares);
        this.#scope.values.set(".", entry[1]);
        return this.#block(body);
      });
      if (exit === "break") break;
    }
    return undefined;
  }

  #scoped<T>(run: () => T): T {
    const outer = this.#scope;
    this.#scope = { values: new Map(), outer };
    const result = run();
    this.#scope = outer;
    return result;
  }

  #pipeline({ variables, declares, value: expression }: Pipeline): unknown {
    const value = this.#evaluate(expression);
    for (const name of variables) this.#set(name, value, declares);
    return value;
  }

  #scopeOf(name: string): Scope {
    let scope = this.#scope;
    for (; !scope.values.has(name) && scope.outer !== undefined; scope = scope.outer)
      this.#budget.steps -= 1 / SCOPES_PER_STEP;
    return scope;
  }

  #set(name: string, value: unknown, declares: boolean): void {
    const scope = declares ? this.#scope : this.#scopeOf(name);
    scope.values.set(name, value);
  }

  #evaluate(expression: Expression): unknown {
    this.#countSteps(expression.at);
    switch (expression.kind) {
      case "literal":
        return expression.value;
      case "variable":
        return this.#scopeOf(expression.name).values.get(expression.name);
      case "field": {
        const value = this.#evaluate(expression.of);
        return this.#explained(expression.at, () => this.#options.fieldOf(value, expression.name));
      }
      case "call":
        return this.#call(expression);
    }
  }

  #call({ name, args, at }: Extract<Expression, { kind: "call" }>): unknown {
    if (name === "and" || name === "or") {
      let value: unknown;
      for (const arg of args) {
        value = this.#evaluate(arg);
        if (isTrue(value) === (name === "or")) break;
      }
      return value;
    }
    const values = args.map((arg) => this.#evaluate(arg));
    // Counted in advance: a single call could create hundreds of megabytes from the same large variable.
    if (this.#options.budget)
      for (const value of values) this.#countSteps(at, Math.floor(messageBytes(value) / BYTES_PER_STEP));
    const result = this.#explained(at, () => this.#options.functions[name]!(...values), `${name}: `);
    if (typeof result === "string") this.#countText(result, at);
    return result;
  }

  #write(text: string, at: number): void {
    this.#countText(text, at);
    this.#out += text;
  }

  #countSteps(at: number, count = 1): void {
    this.#budget.steps -= count;
    if (this.#budget.steps < 0) throw new TemplateError(at, "it has too many steps");
  }

  #countText({ length }: string, at: number): void {
    this.#budget.length -= length;
    if (this.#budget.length < 0) throw new TemplateError(at, "it creates too much text");
  }

  /** Adds the position to the error of a function or field. */
  #explained<T>(at: number, run: () => T, prefix = ""): T {
    try {
      return run();
    } catch (error) {
      throw new TemplateError(at, `${prefix}${(error as Error).message}`);
    }
  }
}

/** Expands a parsed template. Throws TemplateError. */
export const executeTemplate = (template: Template, data: unknown, options: TemplateOptions): string =>
  new Execution(data, options).run(template);
