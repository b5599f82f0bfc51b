/** Shows in the top bar who is signed in, and offers to sign out. */
import { getAuthToken } from '../api.ts';
import { getClient, getSignInLink, hasCredentials, signInStatus, signOut } from '../session.ts';
import { Menu, MenuItem } from '../shared/menu.tsx';
import { authError, isTokenPromptOpen } from '../token.ts';

export function UserMenu() {
  const client = getClient();
  if (client?.isAnonymous === true && !hasCredentials()) return <SignInButton />;
  // A token takes precedence over the cookie.
  const person = getAuthToken() === null ? (signInStatus.value?.person ?? null) : null;
  const name = person?.name ?? client?.name ?? 'Unknown user';
  return (
    <div class="who" role="group" aria-label="Account" title={name}>
      <Menu label={name}>
        <p>
          {name}
          <br />
          <span class="quiet">{describeCredentials(person?.roles ?? null)}</span>
        </p>
        {hasCredentials() ? (
          <>
            <hr />
            <MenuItem onSelect={() => void signOut()}>Sign out</MenuItem>
          </>
        ) : null}
      </Menu>
    </div>
  );
}

/** `roles` is null unless the user comes from an identity provider. */
function describeCredentials(roles: readonly string[] | null): string {
  if (roles !== null) return roles.length === 0 ? 'No roles' : `Roles: ${roles.join(', ')}`;
  // A proxy may add a token, or the browser may present a client certificate.
  return getAuthToken() === null ? 'Signed in by your browser or a proxy' : 'Signed in with a token';
}

function SignInButton() {
  // The banner below the bar has the same offer.
  if (authError.value !== null || isTokenPromptOpen.value) return null;
  const link = getSignInLink();
  return link === null ? (
    <button class="who" onClick={() => (isTokenPromptOpen.value = true)}>
      Sign in
    </button>
  ) : (
    <a class="who button" href={link}>
      Sign in
    </a>
  );
}
