/** The manifests of cluster/k8s: the API takes them, and what they say about one another is true. */
import { spawnSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { listVariableWarnings } from '../../src/config/command-flags.ts';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { readNodeConfig } from '../../src/config/node-flags.ts';
import { limits } from '../../src/common/limits.ts';
import { folder, manifestsIn, withAllComponents } from './kustomize.ts';
import { faultsOf } from './manifest-schema.ts';
import { podOf, type StatefulSet, waitMsOf } from './pod.ts';

const files = globSync('**/*.yaml', { cwd: folder }).filter((path) => basename(path) !== 'kustomization.yaml');
const manifests = files.flatMap((file) => manifestsIn(readFileSync(join(folder, file), 'utf8')));

describe('the API', () => {
  test.each(manifests.map((manifest) => [manifest.kind, manifest.metadata.name, manifest] as const))(
    'takes the %s %s',
    (_kind, _name, manifest) => expect(faultsOf(manifest)).toEqual([]),
  );

  /** In these, any name is allowed. */
  const free = /\/(labels|matchLabels|annotations|limits|requests|volumeAttributes|data)$|^Service\/spec\/selector$/;

  function* misspelt(value: unknown, path: string): Generator<string> {
    if (typeof value !== 'object' || value === null) return;
    for (const [name, part] of Object.entries(value)) {
      if (!Array.isArray(value) && !free.test(path)) {
        const fields = value as Record<string, unknown>;
        delete fields[name];
        fields[`${name}s`] = part;
        yield `${path}/${name}`;
        delete fields[`${name}s`];
        fields[name] = part;
      }
      yield* misspelt(part, `${path}/${name}`);
    }
  }

  test('would refuse each of their fields if its name had a letter too many', () => {
    for (const manifest of manifests) {
      let tried = 0;
      for (const path of misspelt(manifest, manifest.kind)) {
        tried += 1;
        expect(faultsOf(manifest), path).not.toEqual([]);
      }
      expect(tried).toBeGreaterThan(3);
    }
  });
});

describe('the pods', () => {
  const set = manifests.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
  const { replicas, serviceName, template } = set.spec;
  /** What the image sets by itself. */
  const image = readFileSync(join(import.meta.dirname, '../../Dockerfile'), 'utf8').matchAll(/(QUORATE_\w+)=(\S+)/g);
  const ofImage = Object.fromEntries(Array.from(image, ([, name = '', value = '']) => [name, value]));
  const pods = Array.from({ length: replicas }, (_, at) => podOf(set, at));

  test('have settings with which a node starts, and know one another by their names in the service', () => {
    for (const { name, environment: own } of pods) {
      const environment = { ...ofImage, ...own };
      expect(listVariableWarnings(environment)).toEqual([]);
      const { config } = readNodeConfig({ flags: {}, environment, readFile: () => '{}' });
      expect([config.id, config.data]).toEqual([name, '/data']);
      const ports = template.spec.containers[0].ports.map(({ containerPort }) => containerPort);
      expect([config.grpc.port, config.http.port, config.peer.port]).toEqual(ports);
      expect([...config.cluster]).toEqual(
        pods.map((pod) => [pod.name, { host: `${pod.name}.${serviceName}`, port: 4319 }] as const),
      );
    }
  });

  test.each(['gateway/gateway.yaml', 'tls/gateway.yaml'])('are the members of the gateways in %s', (file) => {
    const [gateways] = manifestsIn(readFileSync(join(folder, file), 'utf8'));
    const [{ env }] = (gateways as StatefulSet).spec.template.spec.containers;
    const environment = { ...ofImage, ...Object.fromEntries(env.map(({ name, value = '' }) => [name, value])) };
    expect(listVariableWarnings(environment)).toEqual([]);
    const { members } = readGatewayConfig({ flags: {}, environment, readFile: () => '-----BEGIN CERTIFICATE-----' });
    const scheme = file.startsWith('tls') ? 'https' : 'http';
    expect(members).toEqual(pods.map(({ name }) => `${scheme}://${name}.${serviceName}:4318`));
  });

  test('have time to wait for one another, and then to stop', () => {
    const { terminationGracePeriodSeconds: graceSeconds } = template.spec;
    const stopMs = limits.drainPatienceMs + limits.handOverMs + limits.stopPatienceMs;
    expect(graceSeconds * 1_000).toBeGreaterThan(waitMsOf(set) + stopMs);
  });
});

/** kubectl from 1.21 on knows components. Without kubectl, there is no output. */
const { stdout } = spawnSync('kubectl', ['version', '--client', '--output=json'], { encoding: 'utf8' });
const minor = Number(/"minor": "(\d+)/.exec(stdout)?.[1] ?? 0);

test.skipIf(minor < 21)('kubectl puts them together, with all components', () => {
  const all = withAllComponents();
  expect(all.map(({ kind }) => kind)).toEqual(expect.arrayContaining(['StatefulSet', 'Issuer', 'PodMonitor']));
  for (const manifest of all) expect(faultsOf(manifest)).toEqual([]);
  const set = all.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
  const { environment } = podOf(set, 0);
  expect(environment).toMatchObject({ QUORATE_TLS: '/tls', QUORATE_RETENTION: '7d' });
  expect(listVariableWarnings(environment)).toEqual([]);
});
