/** Starts the web UI. ui/README.md says how its parts fit. */
import './base.css';
import { render } from 'preact';
import { followBrowser, place } from './address.ts';
import { lookForAgents } from './agents.ts';
import { addToRequests } from './api.ts';
import { watchCluster } from './cluster.ts';
import { watchTheme } from './colours.ts';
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
followBrowser();
listenToKeys(commonKeys, viewKeys, traceKeys);
watchCluster();
void askWhoReads();
// Without a majority, people can go on with what this node has: see StaleLine in shell/shell.tsx.
addToRequests(() => ({ consistency: place.peek().parameters['consistency'] }));
lookForAgents();
render(<Shell />, document.body);
