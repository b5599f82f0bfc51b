/** Prompts for a token, or offers sign-in where available. */
import { useRef, useState } from 'preact/hooks';
import { type ApiError, getAuthToken } from '../api.ts';
import { hasEntryOwner } from '../router.ts';
import { access, getSignInLink, signInStatus, signInWithToken } from '../session.ts';
import { clearStoredToken } from '../storage.ts';
import { authError, isTokenPromptOpen } from '../token.ts';

export function AuthBanner() {
  const input = useRef<HTMLInputElement>(null);
  const [isTokenInputVisible, setIsTokenInputVisible] = useState(false);
  const [inputProblem, setInputProblem] = useState<string | null>(null);
  const error = authError.value;
  const submit = (event: Event): void => {
    event.preventDefault();
    const token = input.current?.value.trim() ?? '';
    if (token === '') return;
    const problem = findTokenProblem(token);
    if (problem !== null) setInputProblem(problem);
    else if (!signInWithToken(token)) setInputProblem('The token cannot be kept. Allow this site to store data.');
  };
  const signInLink = getSignInLink();
  const message = error === null ? 'Enter a token to sign in.' : describeError(error);
  const prompt = error === null ? null : getPrompt(error, signInLink !== null);
  return (
    <form class="banner" aria-label="Authentication" onSubmit={submit}>
      <span role="alert">{inputProblem ?? prompt ?? message}</span>
      {signInLink === null || error?.code === 'forbidden' ? null : (
        // Clear the tab's token, which would take precedence over the session.
        <a class="button primary" href={signInLink} onClick={clearStoredToken}>
          Sign in
        </a>
      )}
      {signInLink === null || isTokenInputVisible ? (
        <>
          <input
            ref={input}
            type="password"
            aria-label="Token"
            aria-invalid={inputProblem !== null}
            placeholder="Token"
            autocomplete="off"
            spellcheck={false}
          />
          <button type="submit" class={signInLink === null ? 'primary' : ''}>
            Use token
          </button>
        </>
      ) : (
        <button type="button" class="bare" onClick={() => setIsTokenInputVisible(true)}>
          Use a token
        </button>
      )}
      {access.value.kind === 'denied' ? null : (
        <button type="button" class="bare" onClick={dismiss}>
          Dismiss
        </button>
      )}
      {prompt === null ? null : (
        <details>
          <summary>Details</summary>
          {error?.message}
        </details>
      )}
    </form>
  );
}

function dismiss(): void {
  authError.value = null;
  isTokenPromptOpen.value = false;
}

/** Returns why the text cannot be a bearer token (RFC 6750), or null if it can. `fetch` throws on some such texts. */
export function findTokenProblem(text: string): string | null {
  const character = /[^\w.~+/=-]/u.exec(text)?.[0];
  if (character === undefined) return null;
  const description = /[\s\p{C}]/u.test(character) ? 'spaces or invisible characters' : `the character ${character}`;
  return `Invalid token: it cannot contain ${description}. Paste only the token itself.`;
}

const describeError = ({ code, message }: ApiError): string =>
  `${code === 'forbidden' ? 'Access denied' : 'Authentication failed'}: ${message}.`;

/**
 * Returns the text that replaces the node's message, or null to show that message. Messages about missing credentials
 * or roles are written for API clients and administrators, and do not help someone in a browser.
 */
function getPrompt({ code }: ApiError, canSignIn: boolean): string | null {
  if (getAuthToken() !== null) return null;
  if (code === 'forbidden')
    return access.value.kind === 'denied' && signInStatus.value?.person != null
      ? 'Your account has no access to this cluster. Ask your administrator for access.'
      : null;
  if (canSignIn) return hasEntryOwner() ? 'Your session has ended.' : 'Sign in to view this cluster.';
  return 'This cluster requires a token. It is kept until you sign out or close this tab.';
}
