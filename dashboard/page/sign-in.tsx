import { useRef } from "preact/hooks";
import { hasToken, signIn } from "./connection.ts";

export const SignIn = () => {
  const input = useRef<HTMLInputElement>(null);
  return (
    <form
      class="sign-in"
      onSubmit={(event) => {
        event.preventDefault();
        signIn(input.current!.value.trim());
      }}
    >
      <h1>tswarm</h1>
      <label for="token">
        {hasToken() ? "This token is not valid any more, or was not typed correctly." : "Token"}
      </label>
      <input ref={input} id="token" type="password" autocomplete="current-password" required autofocus />
      <button type="submit" class="copy">
        Sign in
      </button>
      <p class="muted small">
        An administrator creates tokens: <code>tsctl user create NAME --role viewer</code>
      </p>
    </form>
  );
};
