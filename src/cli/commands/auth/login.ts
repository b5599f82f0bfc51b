/** `quorate login` and `quorate logout`: people sign in at the identity provider, and all commands then act for them. */
import { connectionSettings } from '../../../config/command-flags.ts';
import { command, CommandError } from '../../command.ts';
import { fetchJson, ApiRequestError } from '../../client/fetch-json.ts';
import { shortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { keepSession, type Session, sessionAt } from '../../client/sessions.ts';
import { clean } from '../../output/terminal-text.ts';

interface Begun {
  readonly device: string;
  readonly userCode: string;
  readonly address: string;
  readonly addressWithCode: string | null;
}

/** A node waits 20 s for the person before it answers. */
const timeoutMs = 60_000;

export const login = command({
  command: 'login',
  describe: 'Sign in with a browser, for all commands that ask this cluster',
  settings: connectionSettings,
  examples: { '$0 login --url https://traces.example.com': '' },
  run: async ({ url }) => {
    const begun = (await fetchJson(url, '/sign-in/device', { body: {} }).catch((error: unknown) => {
      if (!(error instanceof ApiRequestError) || error.said.code !== 'no-such-path') throw error;
      throw new CommandError(`Nobody can sign in at ${url}: its nodes need --oidc.`);
    })) as Begun;
    const { device, userCode, address, addressWithCode } = begun;
    await printAll([
      `Open ${clean(addressWithCode ?? address)}\nand check that it shows the code ${clean(userCode)}\n`,
    ]);
    let answer: Session | { readonly session: null };
    do {
      const signal = AbortSignal.timeout(timeoutMs);
      answer = (await fetchJson(url, '/sign-in/device/session', { body: { device }, signal })) as typeof answer;
    } while (answer.session === null);
    keepSession(url, answer);
    await printAll([`You are signed in as ${clean(answer.name)} until ${shortTime(Date.parse(answer.until))}.\n`]);
  },
});

export const logout = command({
  command: 'logout',
  describe: 'Forget the session of `quorate login`',
  settings: connectionSettings,
  run: async ({ url }) => {
    const session = sessionAt(url);
    if (session === null) throw new CommandError(`Nobody is signed in at ${url}.`);
    keepSession(url, null);
    await printAll([`${clean(session.name)} is signed out.\n`]);
  },
});
