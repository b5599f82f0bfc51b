/** The file of `--nats-credentials`: what a NATS server wants to know of its clients, in the forms that people have it in. */
import {
  type Authenticator,
  credsAuthenticator,
  nkeyAuthenticator,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from 'nats';

/** Names of fields in the settings of NATS' server and clients, in JSON and in environment files. */
const fieldPattern = /^(?:export\s+)?["']?(?:nats_)?(user|username|pass|password|token)["']?\s*[:=]\s*(.+?),?$/i;
const fieldNames: Readonly<Record<string, 'user' | 'password' | 'token'>> = {
  user: 'user',
  username: 'user',
  pass: 'password',
  password: 'password',
  token: 'token',
};

/** Throws an error that never quotes the file. */
export function authenticatorOf(text: string): Authenticator {
  // Editors add a mark, and other line ends.
  const content = text.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n');
  if (/^-{3,}BEGIN /m.test(content)) return credsAuthenticator(Buffer.from(`${content.trimEnd()}\n`));
  const lines = content
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  const { user, password, token } = fieldsIn(lines);
  if (user !== undefined && password !== undefined) return usernamePasswordAuthenticator(user, password);
  if (token !== undefined) return tokenAuthenticator(token);
  const [first = '', second] = lines;
  if (lines.length === 2 && second !== undefined) return usernamePasswordAuthenticator(first, second);
  if (lines.length !== 1 || first.startsWith('{'))
    throw new Error('it must have one line with USER:PASSWORD or a token, or be a .creds file, as `nsc` makes it');
  if (/^SU[A-Z2-7]{56}$/.test(first)) return nkeyAuthenticator(Buffer.from(first));
  const url = /^(?:nats|tls):\/\//.test(first) && URL.canParse(first) ? new URL(first) : null;
  if (url !== null && url.password !== '')
    return usernamePasswordAuthenticator(decodeURIComponent(url.username), decodeURIComponent(url.password));
  const colon = first.indexOf(':');
  if (colon < 0) return tokenAuthenticator(first);
  return usernamePasswordAuthenticator(first.slice(0, colon).trim(), first.slice(colon + 1).trim());
}

type Fields = Partial<Record<'user' | 'password' | 'token', string>>;

function fieldsIn(lines: readonly string[]): Fields {
  const fields: Fields = {};
  const text = lines.join('\n');
  if (text.startsWith('{')) {
    try {
      for (const [name, value] of Object.entries(JSON.parse(text) as object)) {
        const field = fieldNames[name.toLowerCase()];
        if (field !== undefined && typeof value === 'string' && value !== '') fields[field] = value;
      }
      return fields;
    } catch {
      // The settings of NATS' server have braces, too.
    }
  }
  // One line such as `user:secret` is a user and a password.
  if (lines.length < 2) return fields;
  for (const line of lines) {
    const [, name = '', value = ''] = fieldPattern.exec(line) ?? [];
    const field = fieldNames[name.toLowerCase()];
    if (field !== undefined) fields[field] = value.replace(/^(["'])(.*)\1$/, '$2');
  }
  return fields;
}
