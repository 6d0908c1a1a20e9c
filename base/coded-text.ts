// Code that must tell errors apart never reads their texts. Such a text is declared with a code, and is sent with it.

/** What a text says. Texts may be reworded, but a code and its arguments stay. */
export type ErrorInfo = { readonly code: string; readonly args: Readonly<Record<string, string>> };

export type CodedText = { readonly text: string; readonly info: ErrorInfo };

/** The names in braces: "port" and "service" for "{service} publishes {port}". */
export type ArgsIn<Template> = Template extends `${string}{${infer Name}}${infer Rest}` ? Name | ArgsIn<Rest> : never;

export type Codes<Texts> = {
  /** @param text replaces the declared text, where the caller can say it more exactly */
  readonly coded: <Code extends keyof Texts & string>(
    code: Code,
    args: Readonly<Record<ArgsIn<Texts[Code]>, string | number>>,
    text?: string,
  ) => CodedText;
  /** Returns the arguments if `info` has this code. */
  readonly argsOf: <Code extends keyof Texts & string>(
    info: ErrorInfo | undefined,
    code: Code,
  ) => Readonly<Record<ArgsIn<Texts[Code]>, string>> | undefined;
};

/** Replaces each "{name}" by its argument. */
export const fillIn = (template: string, args: ErrorInfo["args"]): string =>
  template.replace(/\{(\w+)\}/g, (_, name: string) => args[name] ?? "");

/** @param texts the text of each code, with all its arguments in braces. Declare it `as const` */
export const declareCodes = <Texts extends Readonly<Record<string, string>>>(texts: Texts): Codes<Texts> => ({
  coded: (code, values, text) => {
    const args = Object.fromEntries(Object.entries(values).map(([name, value]) => [name, String(value)]));
    return { text: text ?? fillIn(texts[code]!, args), info: { code, args } };
  },
  argsOf: (info, code) => (info?.code === code ? info.args : undefined),
});
