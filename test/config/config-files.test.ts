/** All JSON configuration files share the same lenient syntax, error format and exit code. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import { deepTest } from '../support/depth.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { allocateNodePorts } from '../../src/cli/dev/local-ports.ts';

const flags = ['config', 'auth', 'oidc', 'prices', 'cells'] as const;

/**
 * Starts a node or a gateway with `--FLAG` set to a file with this content, or to a missing file if it is null. Returns
 * the startup error, with `FILE` in place of the flag and the path.
 */
async function startWith(flag: (typeof flags)[number], content: Uint8Array | null): Promise<string> {
  const directory = createTestDirectory('config-files');
  const [path, auth] = [join(directory, 'file.json'), join(directory, 'auth.json')];
  if (content !== null) writeFileSync(path, content);
  writeFileSync(auth, '{"people": [{"group": "sre", "roles": ["read"]}]}');
  const [ports] = await allocateNodePorts(1);
  const listening = ['--http', `127.0.0.1:${ports?.http}`, '--grpc', `127.0.0.1:${ports?.grpc}`];
  const node = ['start', '--id', 'n1', '--data', join(directory, 'data'), '--cluster', `n1=127.0.0.1:${ports?.peer}`];
  const { code, stderr } = await runCli([
    ...(flag === 'cells' ? ['gateway'] : node),
    ...listening,
    `--${flag}`,
    path,
    ...(flag === 'oidc' ? ['--auth', auth] : []),
  ]);
  expect(code, stderr).toBe(78);
  return stderr.trim().replace(`--${flag}: ${path}`, 'FILE');
}

test('every file may have a byte order mark, comments and trailing commas, and a syntax error names its line', async () => {
  const content = Buffer.from('\ufeff{\r\n// a comment\r\n"list": [1, 2,],\r\n"key": hunter2\r\n}');
  const errors = await Promise.all(flags.map((flag) => startWith(flag, content)));
  expect(errors).toEqual(flags.map(() => errors[0]));
  expect(errors[0]).toMatch(/^FILE is invalid \(JSON syntax error at line 4: /);
  expect(errors[0]).not.toContain('hunter2');
});

deepTest('a file in another encoding gives the same error for every flag', async () => {
  for (const flag of flags)
    expect(await startWith(flag, Buffer.from('{}', 'utf16le'))).toMatch(/^FILE is not UTF-8 text: save it as UTF-8/);
});

deepTest('a missing file gives the same error for every flag', async () => {
  for (const flag of flags) expect(await startWith(flag, null)).toMatch(/^FILE cannot be read \(ENOENT\)/);
});
