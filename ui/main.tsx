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
import { loadSession } from './session.ts';
import { persistSettings } from './settings.ts';
import { Shell } from './shell/shell.tsx';
import { startTenantSelection } from './tenant.ts';
import { startTimeZoneTracking } from './time-zone.ts';
import { restoreToken } from './token.ts';
import { startTeamSettingsPolling } from './team-settings.ts';

persistSettings();
restoreToken();
watchTheme();
startRouter();
startTimeZoneTracking();
startTenantSelection();
installShortcuts(commonShortcuts, viewShortcuts, traceShortcuts);
startClusterPolling();
void loadSession();
// Without a quorum, the user can opt in to stale reads: see `StaleReadBanner` in shell/shell.tsx.
setDefaultParameters(() => ({ consistency: currentLocation.peek().parameters['consistency'] }));
detectAgents();
startColorAssignment();
startTeamSettingsPolling();
// The badge is not needed for the first paint, and its absence is no error.
import('./firing-rules.tsx').then(
  ({ startFiringRulePolling }) => startFiringRulePolling(),
  () => undefined,
);
render(<Shell />, document.body);
