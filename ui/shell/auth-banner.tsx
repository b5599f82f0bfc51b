/** Prompts for a token, or offers sign-in where available, after the node has rejected a request. */
import { useRef, useState } from 'preact/hooks';
import { getAuthToken } from '../api.ts';
import { clusterError } from '../cluster-status.ts';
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
  // Any user with the `read` role can fetch the cluster status.
  const hasNoAccess = isForbidden && clusterError.value?.code === 'forbidden';
  const prompt = getPrompt(isForbidden, hasNoAccess, signInLink !== null);
  return (
    <form class="banner" aria-label="Authentication" onSubmit={submit}>
      <span role="alert">
        {prompt ?? `${isForbidden ? 'Access denied' : 'Authentication failed'}: ${error.message}.`}
      </span>
      {signInLink === null || isForbidden ? null : (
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
      {isForbidden && !hasNoAccess ? (
        <button type="button" class="bare" onClick={() => (authError.value = null)}>
          Dismiss
        </button>
      ) : null}
      {prompt === null ? null : (
        <details>
          <summary>Details</summary>
          {error.message}
        </details>
      )}
    </form>
  );
}

/**
 * Returns the text that replaces the node's message, or null to show that message. Messages about missing credentials
 * or roles are written for API clients and administrators, and do not help someone in a browser.
 */
function getPrompt(isForbidden: boolean, hasNoAccess: boolean, canSignIn: boolean): string | null {
  if (getAuthToken() !== null) return null;
  if (isForbidden)
    return hasNoAccess && currentUser.value !== null
      ? 'Your account has no access to this cluster. Ask your administrator for access.'
      : null;
  if (canSignIn) return wasSignedIn.value ? 'Your session has ended.' : 'Sign in to view this cluster.';
  return 'This cluster requires a token. It is kept until you close this tab.';
}
