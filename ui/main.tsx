/** Entry point of the web UI. See ui/README.md for an overview. */
import './base.css';
import './shared/components.css';
import { render } from 'preact';
import { startRouter, currentLocation } from './router.ts';
import { detectAgents } from './agent-detection.ts';
import { setDefaultParameters } from './api.ts';
import { startClusterPolling } from './cluster-status.ts';
import { watchTheme } from './colors.ts';
import { commonShortcuts, installShortcuts, traceShortcuts, viewShortcuts } from './shortcuts.ts';
import { startColorAssignment } from './color-assignment.ts';
import { access, findUserId, getClient, startSession } from './session.ts';
import { persistSettings } from './settings.ts';
import { Shell } from './shell/shell.tsx';
import { findUnavailableTenant, startTenantSelection } from './tenant.ts';
import { startTimeZoneTracking } from './time-zone.ts';
import { startTeamSettingsPolling } from './team-settings.ts';

function startPage(): void {
  const isLocked = access.peek().kind === 'denied';
  startRouter({ isLocked, entryOwner: getClient()?.isAnonymous === true ? null : findUserId() });
  startTimeZoneTracking();
  startTenantSelection();
  installShortcuts(commonShortcuts, viewShortcuts, traceShortcuts);
  if (!isLocked) startClusterPolling();
  // Without a quorum, the user can opt in to stale reads: see `StaleReadBanner` in shell/shell.tsx.
  setDefaultParameters(() => ({ consistency: currentLocation.peek().parameters['consistency'] }));
  if (!isLocked && findUnavailableTenant() === null) startBackgroundRequests();
  render(<Shell />, document.body);
}

function startBackgroundRequests(): void {
  void detectAgents();
  startColorAssignment();
  startTeamSettingsPolling();
  // The badge is not needed for the first paint, and its absence is no error.
  import('./firing-rules.tsx').then(
    ({ startFiringRulePolling }) => startFiringRulePolling(),
    () => undefined,
  );
}

// Browsers resolve the icon's relative URL again whenever the router changes the page's, so make it absolute.
for (const link of document.querySelectorAll<HTMLLinkElement>('link[rel="icon"]')) link.setAttribute('href', link.href);
persistSettings();
watchTheme();
void startSession().then((isOpen) => isOpen && startPage());
