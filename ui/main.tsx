/** Starts the web UI. ui/README.md says how its parts fit. */
import './base.css';
import { render } from 'preact';
import { startRouter, currentLocation } from './router.ts';
import { detectAgents } from './agent-detection.ts';
import { setDefaultParameters } from './api.ts';
import { startClusterPolling } from './cluster-status.ts';
import { watchTheme } from './colors.ts';
import { commonKeys, listenToKeys, traceKeys, viewKeys } from './keys.ts';
import { rememberColours } from './known-colours.ts';
import { askWhoReads } from './session.ts';
import { rememberSettings } from './settings.ts';
import { Shell } from './shell/shell.tsx';
import { rememberToken } from './token.ts';

rememberSettings();
rememberToken();
rememberColours();
watchTheme();
startRouter();
listenToKeys(commonKeys, viewKeys, traceKeys);
startClusterPolling();
void askWhoReads();
// Without a majority, people can go on with what this node has: see StaleLine in shell/shell.tsx.
setDefaultParameters(() => ({ consistency: currentLocation.peek().parameters['consistency'] }));
detectAgents();
render(<Shell />, document.body);
