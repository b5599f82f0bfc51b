/** The application shell: the top bar with navigation, search box and cluster status, and the current view below it. */
import './common.css';
import './shell.css';
import { useEffect } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../router.ts';
import { SearchBox, focusSearchBox } from '../search-box/search-box.tsx';
import { triggerAction, useShortcuts } from '../shortcuts.ts';
import { matchPath } from '../match-path.ts';
import { type UiRoute, uiRoutes } from '../routes.ts';
import { updateSettings, settings } from '../settings.ts';
import { clearStoredToken, authError, tokenVersion } from '../token.ts';
import { copyToClipboard, toastMessage } from './clipboard.ts';
import { HelpDialog, isHelpOpen } from './help.tsx';
import { buildLogLink, logPlaceholders } from '../trace/log-link.ts';
import { clusterStatus, clusterError } from '../cluster-status.ts';
import { pluralize } from '../format.ts';
import { currentUser, getSignInLink, signOut } from '../session.ts';
import { AuthBanner } from './auth-banner.tsx';
import { Menu } from '../shared/menu.tsx';

const getNavRoutes = (): UiRoute[] =>
  uiRoutes.filter(({ navLabel, isVisible }) => navLabel !== undefined && isVisible?.value !== false);

export function Shell() {
  const { path } = currentLocation.value;
  const match = matchRoute(path);
  const navRoutes = getNavRoutes();
  const title = match?.route.title ?? 'No such page';
  useEffect(() => {
    document.title = `${title} · Quorate`;
  }, [title]);
  useShortcuts(
    {
      focusSearch: focusSearchBox,
      view: (key) => {
        const route = navRoutes[Number(key) - 1];
        if (route !== undefined) navigate(route.path);
      },
      copyLink: () => void copyToClipboard(location.href, 'the link to this page'),
      zone: () => updateSettings({ zone: settings.peek().zone === 'utc' ? 'local' : 'utc' }),
      help: () => (isHelpOpen.value = true),
    },
    { isFallback: true },
  );
  const View = match?.route.view;
  return (
    <>
      <a class="skip" href="#view">
        Skip to the page
      </a>
      <header class="bar">
        <a class="name" href="/ui/">
          quorate
        </a>
        <nav aria-label="Views">
          {navRoutes.map((route, index) => (
            <a
              key={route.path}
              href={route.path}
              title={`Key ${index + 1}`}
              {...(match?.route === route || path.startsWith(`${route.path}/`) ? { 'aria-current': 'page' } : {})}
            >
              {route.navLabel}
            </a>
          ))}
        </nav>
        <SearchBox />
        <ClusterStatusPill />
        <UserMenu />
        <button class="bare" title="Copy a link to what you see (key y)" onClick={() => triggerAction('copyLink')}>
          copy link
        </button>
        <button
          class="help-button"
          aria-label="Keys and settings"
          title="Keys and settings"
          onClick={() => triggerAction('help')}
        >
          ?
        </button>
      </header>
      <StaleReadBanner />
      <AuthBanner />
      <main id="view" tabIndex={-1}>
        {View === undefined ? (
          <p class="page">
            There is no page at {path}. <a href="/ui/">Go to the traces</a>
          </p>
        ) : (
          <View key={`${path} ${isStaleReadEnabled()} ${tokenVersion.value}`} path={match?.parameters ?? {}} />
        )}
      </main>
      <HelpDialog>
        <LogsSetting />
      </HelpDialog>
      <div role="status">{toastMessage.value === '' ? null : <div class="toast">{toastMessage.value}</div>}</div>
    </>
  );
}

function matchRoute(path: string): { readonly route: UiRoute; readonly parameters: Record<string, string> } | null {
  for (const route of uiRoutes) {
    const parameters = matchPath(route.path, path);
    if (parameters !== null) return { route, parameters };
  }
  return null;
}

const sampleLogFields = { traceId: '', spanId: '', service: '', startMs: 0, endMs: 0 };

/** Input for the URL template of a span's logs. */
function LogsSetting() {
  const { logs } = settings.value;
  const isInvalid = logs !== '' && buildLogLink(logs, sampleLogFields) === null;
  return (
    <label class="logs">
      Logs of a span are at{' '}
      <input
        value={logs}
        placeholder="https://logs.example/?trace={traceId}&from={start}"
        spellcheck={false}
        onInput={({ currentTarget }) => updateSettings({ logs: currentTarget.value.trim() })}
      />
      <small class={isInvalid ? 'warn' : 'quiet'}>
        {isInvalid
          ? 'Write an address that begins with https:// or http:// and the name of a host.'
          : `It can have ${logPlaceholders.map((placeholder) => `{${placeholder}}`).join(' ')}. If it answers with JSON, as Loki does, a span shows its lines.`}
      </small>
    </label>
  );
}

interface StatusSummary {
  readonly severity: 'good' | 'warn' | 'error' | '';
  readonly text: string;
}

function summarizeCluster(): StatusSummary {
  const status = clusterStatus.value;
  if (clusterError.value?.code === 'unauthenticated')
    return { severity: 'warn', text: getSignInLink() === null ? 'needs a token' : 'not signed in' };
  if (clusterError.value !== null)
    return { severity: 'error', text: status === null ? 'no answer' : `${status.id} does not answer` };
  if (status === null) return { severity: '', text: 'asking the node' };
  const { leader, members, mode, voterSets } = status;
  const voterCount = new Set(voterSets.flat()).size;
  const connectedVoterCount = members.filter(({ connected, voter }) => connected && voter).length;
  const availability = `${connectedVoterCount} of ${pluralize(voterCount, 'node')}`;
  if (leader === null)
    return { severity: 'warn', text: `no leader · ${availability}${mode === 'ap' ? '' : ' · writes wait'}` };
  return { severity: connectedVoterCount === voterCount ? 'good' : 'warn', text: `${leader} leads · ${availability}` };
}

/** The cluster status in the corner of every page. */
function ClusterStatusPill() {
  const { severity, text } = summarizeCluster();
  return (
    <a
      class={`pill ${severity}`}
      href="/ui/cluster"
      title={clusterError.value?.message ?? 'The cluster, as this node sees it'}
    >
      <i />
      <span>{text}</span>
    </a>
  );
}

// Without a quorum, a node cannot confirm that its data is complete. The user can then opt in to stale reads:
// `consistency=stale` in the URL is sent with every request, and a banner shows that this mode is active.

const isStaleReadEnabled = (): boolean => currentLocation.value.parameters['consistency'] === 'stale';

function StaleReadBanner() {
  if (!isStaleReadEnabled()) return null;
  const status = clusterStatus.value;
  const hasLeader = status !== null && status.leader !== null;
  return (
    <p class="stale" role="status">
      You see what {status?.id ?? 'this node'} has.{' '}
      {hasLeader ? 'A majority is there again.' : 'The newest spans may be missing.'}{' '}
      <button onClick={() => replaceParameters({ consistency: null })}>show everything</button>
    </p>
  );
}

/** Shows the signed-in user and their roles, or a sign-in link. */
function UserMenu() {
  if (currentUser.value === null) {
    const link = getSignInLink();
    // After an authentication error, the banner below the bar has the link.
    if (link === null || authError.value !== null) return null;
    return (
      <a class="who" href={link} onClick={clearStoredToken}>
        Sign in
      </a>
    );
  }
  const { name, roles } = currentUser.value;
  return (
    <div class="who" title={name}>
      <Menu label={name}>
        <p>{name}</p>
        <p class="quiet">{roles.length === 0 ? 'no role' : `may ${roles.join(', ')}`}</p>
        <button onClick={() => void signOut()}>Sign out</button>
      </Menu>
    </div>
  );
}
