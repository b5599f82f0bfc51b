/** A text file is UTF-8, or is rejected by name: another encoding would silently change a secret or a rule. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { readTextFile } from '../../src/cli/files.ts';
import { readNodeConfig } from '../../src/config/node-config.ts';
import { readNodeCredentials } from '../../src/config/node-credentials.ts';
import { createTestDirectory } from '../support/fixtures.ts';

const secret = '0123456789abcdef'.repeat(4);
const nodeFlags = { id: 'n1', data: '/data', cluster: 'n1=127.0.0.1:4319' };
const sources = { environment: {}, readFile: readTextFile };

function writeFile(content: string | Uint8Array): string {
  const path = join(createTestDirectory('text-files'), 'file');
  writeFileSync(path, content);
  return path;
}

describe.each([
  {
    flag: 'token-file',
    text: secret,
    read: (path: string): unknown => readNodeCredentials({ ...sources, flags: { 'token-file': path } }),
  },
  {
    flag: 'redact-key-file',
    text: secret,
    read: (path: string): unknown =>
      readNodeConfig({ ...sources, flags: { ...nodeFlags, 'redact-hash': 'user.id', 'redact-key-file': path } }),
  },
  {
    flag: 'config',
    text: '{"redact": "password"}',
    read: (path: string): unknown => readNodeConfig({ ...sources, flags: { ...nodeFlags, config: path } }).config,
  },
])('--$flag', ({ text, read }) => {
  test('ignores a byte order mark', () => {
    const path = writeFile(text);
    const expected = read(path);
    writeFileSync(path, `\uFEFF${text}\r\n`);
    expect(read(path)).toEqual(expected);
  });

  test.each([
    ['UTF-16', Buffer.from(`\uFEFF${text}`, 'utf16le')],
    ['UTF-16 without a byte order mark', Buffer.from(text, 'utf16le')],
    ['big-endian UTF-16 without a byte order mark', Buffer.from(text, 'utf16le').swap16()],
    ['Latin-1', Buffer.from(text.replace('a', 'ä'), 'latin1')],
  ])('rejects %s', (_, content) => {
    const path = writeFile(content);
    expect(() => read(path)).toThrow(`${path} is not UTF-8 text: save it as UTF-8`);
  });
});

test('suggests converting a binary certificate', () => {
  const flags = { 'ca-file': writeFile(Buffer.from('3082018a', 'hex')) };
  expect(() => readNodeCredentials({ ...sources, flags })).toThrow('-inform der');
});
