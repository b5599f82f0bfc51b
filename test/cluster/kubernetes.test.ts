/** The manifests in cluster/k8s are valid and consistent with each other. */
import { spawnSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { listVariableWarnings } from '../../src/cli/known-settings.ts';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { readNodeConfig } from '../../src/config/node-config.ts';
import { limits } from '../../src/common/limits.ts';
import { manifestDirectory, parseManifests, kustomizeAllComponents } from './kustomize.ts';
import { validateManifest } from './manifest-schema.ts';
import { derivePod, type StatefulSet, getPreStopWaitMs } from './pod.ts';

const files = globSync('**/*.yaml', { cwd: manifestDirectory }).filter(
  (path) => basename(path) !== 'kustomization.yaml',
);
const manifests = files.flatMap((file) => parseManifests(readFileSync(join(manifestDirectory, file), 'utf8')));

describe('schema validation', () => {
  test.each(manifests.map((manifest) => [manifest.kind, manifest.metadata.name, manifest] as const))(
    'accepts the %s %s',
    (_kind, _name, manifest) => expect(validateManifest(manifest)).toEqual([]),
  );

  /** Maps that accept arbitrary keys. */
  const freeFormPaths =
    /\/(labels|matchLabels|annotations|limits|requests|volumeAttributes|data)$|^Service\/spec\/selector$/;

  function* misspellEachField(value: unknown, path: string): Generator<string> {
    if (typeof value !== 'object' || value === null) return;
    for (const [name, child] of Object.entries(value)) {
      if (!Array.isArray(value) && !freeFormPaths.test(path)) {
        const fields = value as Record<string, unknown>;
        delete fields[name];
        fields[`${name}s`] = child;
        yield `${path}/${name}`;
        delete fields[`${name}s`];
        fields[name] = child;
      }
      yield* misspellEachField(child, `${path}/${name}`);
    }
  }

  test('rejects a misspelling of any field name', () => {
    for (const manifest of manifests) {
      let tried = 0;
      for (const path of misspellEachField(manifest, manifest.kind)) {
        tried += 1;
        expect(validateManifest(manifest), path).not.toEqual([]);
      }
      expect(tried).toBeGreaterThan(3);
    }
  });
});

describe('the pods', () => {
  const statefulSet = manifests.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
  const { replicas, serviceName, template } = statefulSet.spec;
  /** The environment variables that the image sets. */
  const imageVariables = readFileSync(join(import.meta.dirname, '../../Dockerfile'), 'utf8').matchAll(
    /(QUORATE_\w+)=(\S+)/g,
  );
  const imageEnvironment = Object.fromEntries(Array.from(imageVariables, ([, name = '', value = '']) => [name, value]));
  const pods = Array.from({ length: replicas }, (_, ordinal) => derivePod(statefulSet, ordinal));

  test('have a valid node configuration, and address each other through the service', () => {
    for (const { name, environment: podEnvironment } of pods) {
      const environment = { ...imageEnvironment, ...podEnvironment };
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

  test.each(['gateway/gateway.yaml', 'tls/gateway.yaml'])('are listed as the members of the gateways in %s', (file) => {
    const [gateways] = parseManifests(readFileSync(join(manifestDirectory, file), 'utf8'));
    const [{ env }] = (gateways as StatefulSet).spec.template.spec.containers;
    const environment = {
      ...imageEnvironment,
      ...Object.fromEntries(env.map(({ name, value = '' }) => [name, value])),
    };
    expect(listVariableWarnings(environment)).toEqual([]);
    const { members } = readGatewayConfig({ flags: {}, environment, readFile: () => '-----BEGIN CERTIFICATE-----' });
    const scheme = file.startsWith('tls') ? 'https' : 'http';
    expect(members).toEqual(pods.map(({ name }) => `${scheme}://${name}.${serviceName}:4318`));
  });

  test('have a grace period that covers the preStop wait and the shutdown', () => {
    const { terminationGracePeriodSeconds: graceSeconds } = template.spec;
    const stopMs = limits.shutdownDrainMs + limits.shutdownTransferMs + limits.stopPatienceMs;
    expect(graceSeconds * 1_000).toBeGreaterThan(getPreStopWaitMs(statefulSet) + stopMs);
  });
});

test.each([
  ['monitoring', 'quorate'],
  ['monitoring', 'quorate-gateway'],
  ['tls', 'quorate'],
  ['tls', 'quorate-gateway'],
])('the %s component has a PodMonitor for the pods of %s', (component, name) => {
  const monitors = files
    .filter((file) => file.startsWith(`${component}/`))
    .flatMap((file) => parseManifests(readFileSync(join(manifestDirectory, file), 'utf8')))
    .filter(({ kind, metadata }) => kind === 'PodMonitor' && metadata.name === name);
  const endpoint = { port: 'http', ...(component === 'tls' && { tlsConfig: { serverName: name } }) };
  expect(monitors).toMatchObject([
    { spec: { selector: { matchLabels: { 'app.kubernetes.io/name': name } }, podMetricsEndpoints: [endpoint] } },
  ]);
});

/** Kustomize components require kubectl 1.21 or later. If kubectl is missing, there is no output. */
const { stdout } = spawnSync('kubectl', ['version', '--client', '--output=json'], { encoding: 'utf8' });
const kubectlMinorVersion = Number(/"minor": "(\d+)/.exec(stdout)?.[1] ?? 0);

test.skipIf(kubectlMinorVersion < 21)('kubectl kustomize builds valid manifests with all components enabled', () => {
  const built = kustomizeAllComponents();
  expect(built.map(({ kind }) => kind)).toEqual(expect.arrayContaining(['StatefulSet', 'Issuer', 'PodMonitor']));
  for (const manifest of built) expect(validateManifest(manifest)).toEqual([]);
  const statefulSet = built.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
  const { environment } = derivePod(statefulSet, 0);
  expect(environment).toMatchObject({ QUORATE_TLS: '/tls', QUORATE_RETENTION: '7d' });
  expect(listVariableWarnings(environment)).toEqual([]);
});
