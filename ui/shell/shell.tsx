/** The application shell: the top bar with navigation, search box and cluster status, and the current view below it. */
import './common.css';
import './shell.css';
import { signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { onMissingCells } from '../api.ts';
import { replaceParameters, navigate, currentLocation } from '../router.ts';
import { SearchBox, focusSearchBox } from '../search-box/search-box.tsx';
import { triggerAction, useShortcuts } from '../shortcuts.ts';
import { matchPath } from '../match-path.ts';
import { type UiRoute, uiRoutes } from '../routes.ts';
import { updateSettings, settings } from '../settings.ts';
import { findUnavailableTenant } from '../tenant.ts';
import { authError, isTokenPromptOpen } from '../token.ts';
import { buildRouteLink, rememberPeriod } from './carried-period.ts';
import { copyToClipboard, toastMessage } from './clipboard.ts';
import { HelpDialog, isHelpOpen } from './help.tsx';
import { isLogUrlTemplate, logPlaceholders } from '../../src/common/log-link.ts';
import { clusterStatus, clusterError } from '../cluster-status.ts';
import { access, getClient, getSignInLink, hasCredentials } from '../session.ts';
import { lazy } from '../shared/lazy.tsx';
import { EmptyState, PageHeader } from '../shared/layout.tsx';
import { Navigation } from './navigation.tsx';
import { summarizeStatus } from './status-summary.ts';
import { TenantSwitcher, UnavailableTenant } from './tenant-switcher.tsx';
import { TimeZoneBanner } from './time-zone-banner.tsx';
import { toggleUtc } from '../time-zone.ts';
import { teamSettings } from '../team-settings.ts';
import { GapsLink, ManualLink } from '../shared/manual-link.tsx';

const AuthBanner = lazy(async () => (await import('./auth-banner.tsx')).AuthBanner);
const UserMenu = lazy(async () => (await import('./user-menu.tsx')).UserMenu);

const getNavRoutes = (): UiRoute[] =>
  uiRoutes.filter(({ navLabel, isVisible }) => navLabel !== undefined && isVisible?.value !== false);

export function Shell() {
  const { path } = currentLocation.value;
  const match = matchRoute(path);
  const isLocked = access.value.kind === 'denied';
  if (match !== null) rememberPeriod(match.route, currentLocation.value);
  const navRoutes = getNavRoutes();
  const title = match?.route.title ?? 'Page not found';
  useEffect(() => {
    document.title = `${title} · Quorate`;
  }, [title]);
  useShortcuts(
    {
      focusSearch: focusSearchBox,
      view: (key) => {
        const route = navRoutes.find(({ shortcut }) => shortcut === key);
        if (route !== undefined) navigate(buildRouteLink(route));
      },
      copyLink: () => void copyToClipboard(location.href, 'link to this page'),
      zone: toggleUtc,
      help: () => (isHelpOpen.value = true),
    },
    { isFallback: true },
  );
  const View = match?.route.view;
  const unavailableTenant = findUnavailableTenant();
  return (
    <>
      <a class="skip" href="#view">
        Skip to content
      </a>
      <header class="bar top-bar">
        <a class="name" href="/ui/">
          Quorate
        </a>
        <Navigation
          routes={navRoutes}
          isCurrent={(route) => match?.route === route || path.startsWith(`${route.path}/`)}
        />
        {isLocked || unavailableTenant !== null ? <span class="spacer" /> : <SearchBox />}
        <TenantSwitcher />
        <ClusterStatusPill />
        {getClient() !== null || hasCredentials() ? <UserMenu /> : null}
        <ManualLink page="index" class="button ghost docs-link">
          Docs
        </ManualLink>
        <button
          class="ghost icon copy-link"
          aria-label="Copy link to this view"
          title="Copy link to this view (y)"
          onClick={() => triggerAction('copyLink')}
        >
          <svg width="16" height="16" fill="none" stroke="currentColor" stroke-width="1.4" aria-hidden="true">
            <path d="M6.5 5H4a3 3 0 0 0 0 6h2.5m3-6H12a3 3 0 0 1 0 6H9.5M5 8h6" />
          </svg>
        </button>
        <button
          class="ghost icon"
          aria-label="Shortcuts and settings"
          title="Shortcuts and settings (?)"
          onClick={() => triggerAction('help')}
        >
          <svg width="16" height="16" fill="none" stroke="currentColor" stroke-width="1.4" aria-hidden="true">
            <circle cx="8" cy="8" r="7" />
            <path d="M6 6.5a2 2 0 1 1 3 1.7c-.7.4-1 .7-1 1.5m0 1.1v1.4" />
          </svg>
        </button>
      </header>
      <StaleReadBanner />
      <GoneCellsBanner />
      <TimeZoneBanner />
      {authError.value !== null || isTokenPromptOpen.value ? <AuthBanner /> : null}
      <main id="view" tabIndex={-1}>
        {isLocked ? (
          <div class="page">
            <PageHeader title="Access required" />
          </div>
        ) : unavailableTenant !== null ? (
          <UnavailableTenant tenant={unavailableTenant} />
        ) : View === undefined ? (
          <EmptyState title="Page not found">
            <p>There is no page at {path}.</p>
            <a class="button" href="/ui/">
              Go to traces
            </a>
          </EmptyState>
        ) : (
          <View
            key={`${path} ${currentLocation.value.parameters['name']} ${isStaleReadEnabled()}`}
            path={match?.parameters ?? {}}
          />
        )}
      </main>
      <HelpDialog>
        <LogUrlSetting />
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

/** Input for the URL template of a span's logs. */
function LogUrlSetting() {
  const { logs } = settings.value;
  const isInvalid = logs !== '' && !isLogUrlTemplate(logs);
  return (
    <label class="logs">
      Log URL template{' '}
      <input
        value={logs}
        placeholder={teamSettings.value?.logUrlTemplate ?? 'https://logs.example/?trace={traceId}&from={start}'}
        spellcheck={false}
        onInput={({ currentTarget }) => updateSettings({ logs: currentTarget.value.trim() })}
      />
      <small class={isInvalid ? 'warn' : 'quiet'}>
        {teamSettings.value?.logUrlTemplate == null ? null : "Leave this empty to use your team's template. "}
        {isInvalid
          ? 'Enter a URL that starts with https:// or http:// and a host name.'
          : `Placeholders: ${logPlaceholders.map((placeholder) => `{${placeholder}}`).join(' ')}. If the URL returns JSON, as Loki does, the log lines appear in the span details.`}
      </small>
    </label>
  );
}

/** The cluster status in the corner of every page. */
function ClusterStatusPill() {
  const error = access.value.kind === 'denied' ? access.value.error : clusterError.value;
  const { severity, text } = summarizeStatus(clusterStatus.value, error?.code ?? null, getSignInLink() !== null);
  return (
    <a
      class={`pill ${severity}`}
      href="/ui/cluster"
      title={error?.message ?? 'Cluster status, as reported by this node'}
    >
      <i />
      <span>{text}</span>
    </a>
  );
}

// Without a quorum, a node cannot confirm that its data is complete. The user can then opt in to stale reads:
// `consistency=stale` in the URL is sent with every request, and a banner shows that this mode is active.

const isStaleReadEnabled = (): boolean => currentLocation.value.parameters['consistency'] === 'stale';

/** The cells that a gateway has left out of any response since stale reads were enabled. */
const missingCells = signal<readonly string[]>([]);
/** The cells in the state `gone` that a gateway has skipped since the page was loaded. */
const goneCells = signal<readonly string[]>([]);
onMissingCells((gaps) => {
  for (const { kind, cell } of gaps) {
    const cells = kind === 'cell-gone' ? goneCells : missingCells;
    if (!cells.peek().includes(cell)) cells.value = [...cells.peek(), cell];
  }
});

function GoneCellsBanner() {
  if (goneCells.value.length === 0) return null;
  return (
    <p class="banner" role="status">
      Results may be incomplete, because these cells are marked as gone: {goneCells.value.join(', ')}.
      <GapsLink />
    </p>
  );
}

function disableStaleReads(): void {
  missingCells.value = [];
  replaceParameters({ consistency: null });
}

function StaleReadBanner() {
  if (!isStaleReadEnabled()) return null;
  const status = clusterStatus.value;
  const hasLeader = status !== null && status.leader !== null;
  const quorumNote = hasLeader ? 'Quorum has been restored.' : 'Recent spans may be missing.';
  const cells = missingCells.value.join(', ');
  return (
    <p class="banner" role="status">
      Showing local data from {status?.id ?? 'this node'}.{' '}
      {cells === '' ? quorumNote : `Results may be incomplete, because these cells did not respond: ${cells}.`}{' '}
      <button onClick={disableStaleReads}>Use consistent reads</button>
    </p>
  );
}
