/** Parses the `--nats-credentials` file, in any of the common formats for NATS credentials. */
import {
  type Authenticator,
  credsAuthenticator,
  nkeyAuthenticator,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from 'nats';

/** Matches a field in a NATS server or client configuration, in JSON, or in an environment file. */
const fieldPattern = /^(?:export\s+)?["']?(?:nats_)?(user|username|pass|password|token)["']?\s*[:=]\s*(.+?),?$/i;
const fieldNames: Readonly<Record<string, 'user' | 'password' | 'token'>> = {
  user: 'user',
  username: 'user',
  pass: 'password',
  password: 'password',
  token: 'token',
};

/** Error messages never quote the content of the file. */
export function parseNatsCredentials(text: string): Authenticator {
  // Editors may add a byte order mark and CRLF line endings.
  const content = text.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n');
  if (/^-{3,}BEGIN /m.test(content)) return credsAuthenticator(Buffer.from(`${content.trimEnd()}\n`));
  const lines = content
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  const { user, password, token } = parseFields(lines);
  if (user !== undefined && password !== undefined) return usernamePasswordAuthenticator(user, password);
  if (token !== undefined) return tokenAuthenticator(token);
  const [firstLine = '', secondLine] = lines;
  if (lines.length === 2 && secondLine !== undefined) return usernamePasswordAuthenticator(firstLine, secondLine);
  if (lines.length !== 1 || firstLine.startsWith('{'))
    throw new Error('it must have one line with USER:PASSWORD or a token, or be a .creds file, as `nsc` makes it');
  if (/^SU[A-Z2-7]{56}$/.test(firstLine)) return nkeyAuthenticator(Buffer.from(firstLine));
  const url = /^(?:nats|tls):\/\//.test(firstLine) && URL.canParse(firstLine) ? new URL(firstLine) : null;
  if (url !== null && url.password !== '')
    return usernamePasswordAuthenticator(decodeURIComponent(url.username), decodeURIComponent(url.password));
  const colonIndex = firstLine.indexOf(':');
  if (colonIndex < 0) return tokenAuthenticator(firstLine);
  return usernamePasswordAuthenticator(firstLine.slice(0, colonIndex).trim(), firstLine.slice(colonIndex + 1).trim());
}

type Fields = Partial<Record<'user' | 'password' | 'token', string>>;

function parseFields(lines: readonly string[]): Fields {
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
      // Not JSON. The NATS server configuration format uses braces too.
    }
  }
  // A single line such as `user:secret` is a user name and a password, not a field.
  if (lines.length < 2) return fields;
  for (const line of lines) {
    const [, name = '', value = ''] = fieldPattern.exec(line) ?? [];
    const field = fieldNames[name.toLowerCase()];
    if (field !== undefined) fields[field] = value.replace(/^(["'])(.*)\1$/, '$2');
  }
  return fields;
}
