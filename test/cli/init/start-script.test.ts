/** The script `start` reads a settings file as people edit and save it. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startScript } from '../../../src/cli/init/start-script.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

/** The program prints the variable `VALUE`. */
function startNode(settings: string | Buffer) {
  const directory = createTestDirectory('start script');
  const program = join(directory, 'the program');
  writeFileSync(program, '#!/bin/sh\nprintf %s "$VALUE"\n', { mode: 0o700 });
  writeFileSync(join(directory, 'start'), startScript);
  writeFileSync(join(directory, 'quorate.env'), settings);
  const env = { PATH: process.env['PATH'], QUORATE: program };
  return { directory, ...spawnSync('sh', [join(directory, 'start'), 'node'], { env, encoding: 'utf8' }) };
}

test.each([
  ['VALUE=/a', '/a'],
  ['\uFEFFVALUE=/a\r\n\r\n# note\r\n', '/a'],
  ['  export VALUE = /a  \n', '/a'],
  ['VALUE="/a"\n', '/a'],
  ["VALUE='/a' # shared\n", '/a'],
  ['VALUE=/a # shared\n', '/a'],
  ['VALUE= # later\n', ''],
  ['VALUE="a # b"\n', 'a # b'],
  ['VALUE=a#b$HOME\\*\n', 'a#b$HOME\\*'],
  ['VALUE=pay=400d,*=30d\n', 'pay=400d,*=30d'],
  ['VALUE=1\nVALUE=é\n', 'é'],
])('%j sets the value %j', (settings, value) => {
  expect(startNode(settings)).toMatchObject({ status: 0, stdout: value, stderr: '' });
});

test('an installed path refers to the directory of the script', () => {
  const { directory, stdout } = startNode('VALUE=/etc/quorate/tls\n');
  expect(stdout).toBe(join(directory, 'tls'));
});

test.each(['VALUE: a\n', Buffer.from('\uFEFFVALUE=a\n', 'utf16le')])('%j is rejected by name', (settings) => {
  expect(startNode(settings)).toMatchObject({ status: 1, stderr: expect.stringContaining('quorate.env') as string });
});
