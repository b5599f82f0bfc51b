/**
 * `quorate login` and `quorate logout`: a user signs in at the identity provider with the OAuth device flow, and later
 * commands use that session.
 */
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, hasErrorCode } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { saveSession, type Session, findSession } from '../../client/sessions.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

interface DeviceAuthorization {
  /** The opaque code with which the command polls for the session. */
  readonly device: string;
  readonly userCode: string;
  /** The URL at which the user enters `userCode`. */
  readonly address: string;
  readonly addressWithCode: string | null;
}

/** The request is a long poll: a node waits up to 20 s for the user before it responds. */
const pollTimeoutMs = 60_000;

export const loginCommand = defineClientCommand({
  command: 'login',
  describe: 'Sign in to a cluster through your browser, and save the session for later commands',
  settings: connectionSettings,
  examples: { '$0 login --url https://traces.example.com': '' },
  run: async ({ url }) => {
    const { device, userCode, address, addressWithCode } = (await fetchJson(url, '/sign-in/device', { body: {} }).catch(
      (error: unknown) => {
        if (!hasErrorCode(error, 'no-such-path')) throw error;
        throw new CommandError(`single sign-on is not enabled at ${url}: start the nodes with --oidc`);
      },
    )) as DeviceAuthorization;
    await printAll([
      `Open ${sanitizeForTerminal(addressWithCode ?? address)}\nand check that it shows the code ${sanitizeForTerminal(userCode)}\n`,
    ]);
    let response: Session | { readonly session: null };
    do {
      const signal = AbortSignal.timeout(pollTimeoutMs);
      response = (await fetchJson(url, '/sign-in/device/session', { body: { device }, signal })) as typeof response;
    } while (response.session === null);
    saveSession(url, response);
    await printAll([
      `You are signed in as ${sanitizeForTerminal(response.name)} until ${formatShortTime(Date.parse(response.until))}.\n`,
    ]);
  },
});

export const logoutCommand = defineCommand({
  command: 'logout',
  describe: 'Sign out by removing the saved session',
  settings: connectionSettings,
  run: async ({ url: urls }) => {
    const session = urls.map(findSession).find((found) => found !== null);
    if (session === undefined) throw new CommandError(`not signed in to ${urls.join(', ')}`);
    for (const url of urls) saveSession(url, null);
    await printAll([`Signed out ${sanitizeForTerminal(session.name)}.\n`]);
  },
});
