import type { Control } from "#client/connection.ts";
import type { DeepPartial } from "#proto/gen/control.ts";

type FakeResult<R> =
  R extends AsyncIterable<infer M>
    ? AsyncIterable<DeepPartial<M>> | Iterable<DeepPartial<M>>
    : R extends Promise<infer M>
      ? Promise<DeepPartial<M>>
      : R;

/** Some methods of a service. Their responses only need the fields that the test reads. */
export type FakeMethods<S> = {
  readonly [K in keyof S]?: S[K] extends (...args: infer A) => infer R
    ? (...args: Required<A>) => FakeResult<R>
    : never;
};

/** A service whose other methods throw. */
export const fakeService = <S>(service: string, methods: FakeMethods<S> = {}): S =>
  new Proxy(methods, {
    get(target, name) {
      const method = Reflect.get(target, name);
      // Promises that resolve with this object check whether it has a method `then`.
      if (method !== undefined || name === "then" || typeof name === "symbol") return method;
      return () => {
        throw new Error(`the test has no fake of ${service}.${name}`);
      };
    },
  }) as S;

export const fakeControl = (methods: FakeMethods<Control> = {}): Control => fakeService<Control>("Control", methods);
