/** Opens the data fixtures in test/releases with the current program. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { runCli } from '../cli/run-quorate.ts';
import { type FixtureManifest, resolveSettings, unpackFixture } from '../releases/fixture.ts';
import { type NodeEnvironment, TestCluster } from './cluster.ts';
import { createTestDirectory } from './fixtures.ts';
import { getJson } from './json-spans.ts';
import { eventually } from './quorate-client.ts';
import { findStoredKeywords } from './stored-bytes.ts';

const polling = { intervalMs: 200 };

type RegisterCleanup = (cleanUp: () => void | Promise<void>) => void;

/** A private copy of a fixture, which exists until the test ends. */
export class DataFixture {
  readonly directory: string;
  readonly manifest: FixtureManifest;
  readonly #registerCleanup: RegisterCleanup;

  /** A concurrent test must pass the `onTestFinished` of its context. */
  constructor(name: string, registerCleanup: RegisterCleanup = onTestFinished) {
    this.directory = createTestDirectory('fixture', registerCleanup);
    this.manifest = unpackFixture(name, this.directory);
    this.#registerCleanup = registerCleanup;
  }

  resolve(path: string): string {
    return join(this.directory, path);
  }

  /** Writes a file, and returns its absolute path. */
  write(path: string, text: string): string {
    writeFileSync(this.resolve(path), text);
    return this.resolve(path);
  }

  /** Starts all nodes with their recorded settings and `settings`, and resolves when all are ready. */
  async start(settings: NodeEnvironment | ((id: string) => NodeEnvironment) = {}): Promise<TestCluster> {
    const cluster = await TestCluster.start({
      nodes: this.manifest.nodeIds.length,
      data: (id) => this.resolve(id),
      settings: (id) => ({
        ...resolveSettings(this.manifest.settings, this.directory),
        ...(typeof settings === 'function' ? settings(id) : settings),
      }),
    });
    this.#registerCleanup(() => cluster.stop());
    return cluster;
  }
}

/** Runs a command of the current program, expects it to succeed, and returns its output. */
export async function expectSuccess(args: readonly string[], environment?: Record<string, string>): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, environment);
  expect(code, `quorate ${args.join(' ')}\n${stdout}${stderr}`).toBe(0);
  return stdout;
}

export const fetchStatus = (url: string): Promise<ApiResponse<'getClusterStatus'>> => getJson(`${url}/api/v1/cluster`);

export async function waitForNewestFormatLevel(url: string): Promise<void> {
  const isRaised = async (): Promise<boolean> => (await fetchStatus(url)).formatLevel === supportedFormatLevels.newest;
  await eventually('the newest format level', isRaised, polling);
}

/** Waits until no file in an archive contains any of the keywords. */
export async function waitUntilRemoved(location: string, keywords: readonly string[]): Promise<void> {
  // A file can vanish while it is being read.
  const isRemoved = (): Promise<boolean> =>
    findStoredKeywords(location, keywords).then(
      (found) => found.length === 0,
      () => false,
    );
  await eventually(`the removal of ${keywords.join()}`, isRemoved, polling);
}
