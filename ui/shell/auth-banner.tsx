/** Prompts for a token, or offers sign-in where available, after the node has rejected a request. */
import { useRef, useState } from 'preact/hooks';
import { currentUser, getSignInLink, wasSignedIn } from '../session.ts';
import { clearStoredToken, saveToken, authError } from '../token.ts';

export function AuthBanner() {
  const input = useRef<HTMLInputElement>(null);
  const [isTokenInputVisible, setIsTokenInputVisible] = useState(false);
  const error = authError.value;
  if (error === null) return null;
  const submit = (event: Event): void => {
    event.preventDefault();
    const token = input.current?.value.trim() ?? '';
    if (token !== '') saveToken(token);
  };
  const signInLink = getSignInLink();
  const isForbidden = error.code === 'forbidden';
  const isForbiddenUser = isForbidden && currentUser.value !== null;
  return (
    <form class="token" aria-label="Who you are" onSubmit={submit}>
      <span role="alert">
        {isForbidden
          ? `${isForbiddenUser ? 'You may not do this' : 'Your token does not allow this'}: ${error.message}.`
          : formatAuthPrompt(error.message, signInLink !== null)}
      </span>
      {signInLink === null || isForbidden ? null : (
        // Clear the tab's token, which would take precedence over the session.
        <a href={signInLink} onClick={clearStoredToken}>
          Sign in
        </a>
      )}
      {signInLink === null || isTokenInputVisible ? (
        <>
          <input
            ref={input}
            type="password"
            aria-label="Token"
            placeholder="token"
            autocomplete="off"
            spellcheck={false}
          />
          <button type="submit">use this token</button>
        </>
      ) : (
        <button type="button" class="bare" onClick={() => setIsTokenInputVisible(true)}>
          use a token
        </button>
      )}
      {isForbidden ? (
        <button type="button" class="bare" onClick={() => (authError.value = null)}>
          {isForbiddenUser ? 'close' : 'keep the old one'}
        </button>
      ) : null}
    </form>
  );
}

/**
 * Returns the prompt for an authentication error. A message that explains how API clients send a token is replaced,
 * because that advice does not apply in a browser.
 */
function formatAuthPrompt(message: string, canSignIn: boolean): string {
  if (!message.startsWith('this needs a token') && !message.startsWith('the session has ended'))
    return `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
  if (canSignIn) return wasSignedIn.value ? 'Your session has ended.' : 'Sign in to see this cluster.';
  return 'This cluster needs a token. This tab keeps it until you close it.';
}
