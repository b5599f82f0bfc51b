/**
 * The Helm chart renders the same objects as cluster/k8s, and a release can be changed as described in
 * docs/kubernetes.md.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { manifestDirectory, parseManifests, kustomizeAllComponents } from '../cluster/kustomize.ts';
import type { Manifest } from '../cluster/manifest-schema.ts';
import { derivePod, type StatefulSet } from '../cluster/pod.ts';
import { eventually } from '../support/quorate-client.ts';
import { installKubernetes, startKubernetes } from './kubernetes-api.ts';
import { parseRulesFile } from '../../src/api/alerts/rules-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-chart-'));
execFileSync(join(manifestDirectory, '../../packaging/chart.sh'), [directory]);
const chart = join(directory, readdirSync(directory)[0] ?? '');
afterAll(() => rmSync(directory, { recursive: true }));
const allComponents = ['--set=gateways=2,tls=true,monitoring=true'];

/** Removes the label matchers that restrict an alert to its release, whose namespace the plain manifests cannot know. */
const removeReleaseScope = (expr: string): string =>
  expr
    .replaceAll(/, namespace="[^"]*"/g, '')
    .replaceAll(/job=~"[^"]*"(?:, )?/g, '')
    .replaceAll('{}', '');

/** Indexes the manifests by kind and name, and sorts their environment variables, whose order is irrelevant. */
const normalize = (manifests: readonly Manifest[]): Record<string, Manifest> => {
  const text = JSON.stringify(manifests, (name, value: unknown) => {
    if (name === 'expr') return removeReleaseScope(value as string);
    return name === 'env' ? (value as { name: string }[]).toSorted((a, b) => a.name.localeCompare(b.name)) : value;
  });
  const all = JSON.parse(text) as Manifest[];
  return Object.fromEntries(all.map((manifest) => [`${manifest.kind} ${manifest.metadata.name}`, manifest]));
};

function renderChart(helm: string, ...args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync(helm, ['template', ...args], { encoding: 'utf8' });
  if (status !== 0) throw new Error(stderr);
  return stdout;
}

test.for(['YAML', 'text'])('members get the alert rules that the values give as %s', async (form, { skip }) => {
  const rules = JSON.stringify({ rules: [{ alert: 'A', query: '{error}', threshold: 'p99 > 1s', min_count: 1e6 }] });
  const values = join(directory, 'alert-values.yaml');
  writeFileSync(values, `alertRules: ${form === 'text' ? JSON.stringify(rules) : rules}`);
  const helm = join(await installKubernetes(skip), 'helm');
  const manifests = normalize(parseManifests(renderChart(helm, 'quorate', chart, `--values=${values}`)));
  const { data } = manifests['ConfigMap quorate-alert-rules'] as unknown as { data: { 'rules.yaml': string } };
  expect(parseRulesFile(data['rules.yaml']).rules).toEqual(parseRulesFile(rules).rules);
  expect(JSON.stringify(manifests['StatefulSet quorate'])).toMatch(
    /QUORATE_ALERT_RULES","value":"\/alert-rules\/rules.yaml".*"mountPath":"\/alert-rules".*"quorate-alert-rules"/,
  );
});

test.for([
  ['', 'namespace=tracing'],
  ['env=prod', 'namespace=tracing,env=prod'],
])("alerts get the release's namespace as a label, before the labels %j", async ([labels, expected], { skip }) => {
  const values = join(directory, 'label-values.yaml');
  writeFileSync(values, JSON.stringify({ alertRules: { rules: [] }, settings: { 'alertmanager-labels': labels } }));
  const helm = join(await installKubernetes(skip), 'helm');
  const manifests = parseManifests(renderChart(helm, 'quorate', chart, '--namespace=tracing', `--values=${values}`));
  expect(JSON.stringify(manifests)).toContain(`QUORATE_ALERTMANAGER_LABELS","value":"${expected}"`);
});

test('members get the team settings from the values', async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  const values = '--set=teamSettings.searches[0].name=Errors,teamSettings.searches[0].query=error';
  const manifests = normalize(parseManifests(renderChart(helm, 'quorate', chart, values)));
  const { data } = manifests['ConfigMap quorate-team-settings'] as unknown as { data: { 'settings.json': string } };
  expect(JSON.parse(data['settings.json'])).toEqual({ searches: [{ name: 'Errors', query: 'error' }] });
  expect(JSON.stringify(manifests['StatefulSet quorate'])).toMatch(
    /QUORATE_TEAM_SETTINGS","value":"\/team-settings\/settings.json".*"mountPath":"\/team-settings".*"quorate-team-settings"/,
  );
});

test('the chart renders the same objects as cluster/k8s', async ({ skip }) => {
  const programs = await installKubernetes(skip);
  const [helm, kubectl] = [join(programs, 'helm'), join(programs, 'kubectl')];
  const plain = parseManifests(spawnSync(kubectl, ['kustomize', manifestDirectory], { encoding: 'utf8' }).stdout);
  expect(normalize(parseManifests(renderChart(helm, 'quorate', chart)))).toEqual(normalize(plain));
  const all = normalize(kustomizeAllComponents(kubectl));
  expect(normalize(parseManifests(renderChart(helm, 'quorate', chart, ...allComponents)))).toEqual(all);
  // Two releases in one namespace share no objects.
  const other = renderChart(helm, 'traces', chart, ...allComponents);
  expect(normalize(parseManifests(other.replaceAll('traces-quorate', 'quorate')))).toEqual(all);
  const names = parseManifests(other).map(({ metadata }) => metadata.name);
  expect(names.filter((name) => !name.startsWith('traces-quorate'))).toEqual([]);
});

test('passes settings to the nodes verbatim, and rejects misspelled ones', async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  const settings = { 'retention-bytes': 40_000_000_000, 'events-max': 30, 'service-graph': true, redact: 'a "b"' };
  const objects = parseManifests(
    renderChart(helm, 'quorate', chart, `--set-json=settings=${JSON.stringify(settings)}`),
  );
  const statefulSet = objects.find(({ kind }) => kind === 'StatefulSet') as StatefulSet;
  expect(derivePod(statefulSet, 0).environment).toMatchObject({
    QUORATE_RETENTION_BYTES: '40000000000',
    QUORATE_ALLOW_INSECURE_PEERS: 'true',
    QUORATE_EVENTS_MAX: '30',
    QUORATE_SERVICE_GRAPH: 'true',
    QUORATE_REDACT: 'a "b"',
  });
  expect(() => renderChart(helm, 'quorate', chart, '--set=settings.retentoin=7d')).toThrow("'retentoin' not allowed");
  expect(() => renderChart(helm, 'quorate', chart, '--set=replicas=4')).toThrow('must be one of 3, 5');
});

test('Helm adopts a cluster created from the manifests, then scales and uninstalls it while keeping its volumes', async ({
  skip,
}) => {
  const { kubectl, helm } = await startKubernetes(await installKubernetes(skip));
  const run = (command: typeof kubectl, ...args: readonly string[]): string => {
    const { status, stdout, stderr } = command(args);
    expect([status, stderr]).toEqual([0, '']);
    return stdout;
  };
  const list = (kind: string): string[] => run(kubectl, 'get', kind, '--output=name').trim().split('\n');
  const volumes = (count: number): string[] =>
    Array.from({ length: count }, (_, index) => `persistentvolumeclaim/data-quorate-${index}`);
  const [uid, generation] = ['uid', 'generation'].map(
    (field) => (): string => run(kubectl, 'get', 'statefulset', 'quorate', `--output=jsonpath={.metadata.${field}}`),
  ) as [() => string, () => string];

  run(kubectl, 'apply', `--kustomize=${manifestDirectory}`);
  const before = [uid(), generation()];
  run(helm, 'install', 'quorate', chart, '--take-ownership', '--server-side=false');
  // The StatefulSet is unchanged, so Kubernetes replaces no pod.
  expect([uid(), generation()]).toEqual(before);
  await eventually('the volumes of three members', async () => list('pvc').length === 3);

  const notes = run(helm, 'upgrade', 'quorate', chart, '--set=replicas=5');
  expect(notes).toContain('quorate cluster add quorate-4');
  await eventually('the volumes of five members', async () => list('pvc').length === 5);
  run(helm, 'upgrade', 'quorate', chart, '--set=replicas=3,settings.retention=30d');
  await eventually('three pods', async () => list('pod').length === 3);
  expect(uid()).toBe(before[0]);

  run(helm, 'uninstall', 'quorate');
  await eventually('the pods to be deleted', async () => list('pod').join('') === '');
  expect(list('pvc')).toEqual(volumes(5));

  run(helm, 'install', 'quorate', chart);
  run(helm, 'upgrade', 'quorate', chart, '--set=replicas=5');
  await eventually('five pods', async () => list('pod').length === 5);
  expect(list('pvc')).toEqual(volumes(5));
  const larger = ['upgrade', 'quorate', chart, '--set=replicas=5,storage.size=150Gi'];
  expect(helm(larger).stderr).toContain('updates to statefulset spec');
  run(kubectl, 'delete', 'statefulset/quorate', '--cascade=orphan');
  run(helm, ...larger);
});

test('applies env, volume, scheduling and auth values to members and gateways, and the service account only to members', async ({
  skip,
}) => {
  const programs = await installKubernetes(skip);
  const shared = {
    tolerations: [{ key: 'traces', operator: 'Exists' }],
    imagePullSecrets: [{ name: 'registry' }],
    nodeSelector: { disk: 'ssd' },
  };
  const values = {
    ...shared,
    gateways: 2,
    secret: 'files',
    settings: {
      archive: 's3://traces/quorate',
      auth: '/secret/auth',
      oidc: '/secret/oidc',
      'token-file': '/secret/admin',
    },
    gatewaySettings: { 'token-file': '/secret/gateway' },
    env: [{ name: 'AWS_REGION', value: 'eu-west-1' }],
    envFrom: [{ secretRef: { name: 'bucket' } }],
    volumes: [{ name: 'ca', configMap: { name: 'ca' } }],
    volumeMounts: [{ name: 'ca', mountPath: '/ca' }],
    podAnnotations: { team: 'sre' },
    serviceAccount: { create: true, automountToken: true, annotations: { 'eks.amazonaws.com/role-arn': 'role' } },
  };
  const flags = Object.entries(values).map(([name, value]) => `--set-json=${name}=${JSON.stringify(value)}`);
  const objects = normalize(parseManifests(renderChart(join(programs, 'helm'), 'quorate', chart, ...flags)));
  const including = (...items: readonly unknown[]): unknown => expect.arrayContaining([...items]);
  const workload = (token: string, extraSpec: object): object => {
    const variables = { QUORATE_AUTH: '/secret/auth', QUORATE_OIDC: '/secret/oidc', QUORATE_TOKEN_FILE: token };
    const container = {
      env: including(...values.env, ...Object.entries(variables).map(([name, value]) => ({ name, value }))),
      envFrom: values.envFrom,
      volumeMounts: including(...values.volumeMounts, { name: 'secret', mountPath: '/secret', readOnly: true }),
    };
    const volumes = including(...values.volumes, { name: 'secret', secret: { secretName: 'files' } });
    const spec = { ...shared, ...extraSpec, automountServiceAccountToken: true, volumes, containers: [container] };
    return { spec: { template: { metadata: { annotations: values.podAnnotations }, spec } } };
  };
  expect(objects).toMatchObject({
    'StatefulSet quorate': workload('/secret/admin', { serviceAccountName: 'quorate' }),
    'Deployment quorate-gateway': workload('/secret/gateway', {}),
    'ServiceAccount quorate': { metadata: { annotations: values.serviceAccount.annotations } },
  });
  expect(objects['Deployment quorate-gateway']).not.toHaveProperty('spec.template.spec.serviceAccountName');
  const { helm } = await startKubernetes(programs);
  expect(helm(['install', 'quorate', chart, ...flags])).toMatchObject({ status: 0, stderr: '' });
});

test("backup.to adds one monitored backup pod, with the members' credentials", async ({ skip }) => {
  const programs = await installKubernetes(skip);
  const flags = [
    '--set=backup.to=s3://backups/quorate,backup.keep=35d,settings.token-file=/secret/admin,serviceAccount.create=true',
    '--set=env[0].name=AWS_REGION,env[0].value=near,backup.env[0].name=AWS_REGION,backup.env[0].value=far',
  ];
  const objects = normalize(
    parseManifests(renderChart(join(programs, 'helm'), 'quorate', chart, ...allComponents, ...flags)),
  );
  const env = Object.entries({
    AWS_REGION: 'far',
    QUORATE_BACKUP_KEEP: '35d',
    QUORATE_CA_FILE: '/tls/ca.crt',
    QUORATE_CERTIFICATE: '/tls',
    QUORATE_EVERY: '1m',
    QUORATE_METRICS: '[::]:4320',
    QUORATE_TO: 's3://backups/quorate',
    QUORATE_TOKEN_FILE: '/secret/admin',
    QUORATE_URL: 'https://quorate:4318',
    TMPDIR: '/backup-scratch',
  }).map(([name, value]) => ({ name, value }));
  expect(objects['Deployment quorate-backup']).toMatchObject({
    spec: {
      replicas: 1,
      template: { spec: { serviceAccountName: 'quorate', containers: [{ args: ['backup'], env }] } },
    },
  });
  expect(objects['PodMonitor quorate-backup']).toHaveProperty('spec.podMetricsEndpoints', [
    { port: 'http', interval: '15s' },
  ]);
  expect(JSON.stringify(objects['PrometheusRule quorate'])).toContain('or absent(up{');
  const { helm } = await startKubernetes(programs);
  expect(helm(['install', 'quorate', chart, ...flags])).toMatchObject({ status: 0, stderr: '' });
});

/** Renders a release with a backup. */
function renderWithBackup(helm: string, values: { readonly backup?: object } & Record<string, unknown>): Manifest[] {
  const path = join(directory, 'backup-values.json');
  writeFileSync(path, JSON.stringify({ ...values, backup: { to: 's3://backups/quorate', ...values.backup } }));
  return parseManifests(renderChart(helm, 'quorate', chart, `--values=${path}`));
}

test('an upgrade stops the old backup pod before it replaces the members', async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  // Helm renders the objects in the order in which it applies them.
  const workloads = renderWithBackup(helm, { image: 'quorate:1.1.0' }).filter(({ kind }) =>
    ['Deployment', 'StatefulSet'].includes(kind),
  );
  const template = { spec: { containers: [{ image: 'quorate:1.1.0' }] } };
  expect(workloads).toMatchObject([
    { metadata: { name: 'quorate-backup' }, spec: { strategy: { type: 'Recreate' }, template } },
    { metadata: { name: 'quorate' }, spec: { template } },
  ]);
});

test('backup.image upgrades only the backup, and cannot be left behind by the members', async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  const render = (image: string, backupImage: string): Record<string, Manifest> =>
    normalize(renderWithBackup(helm, { image, backup: { image: backupImage } }));
  const before = render('registry:5000/quorate:1.9.0', '');
  const after = render('registry:5000/quorate:1.9.0', 'registry:5000/quorate:1.10.0');
  expect(after['StatefulSet quorate']).toEqual(before['StatefulSet quorate']);
  expect(JSON.stringify(after['Deployment quorate-backup'])).toBe(
    JSON.stringify(before['Deployment quorate-backup']).replace('1.9.0', '1.10.0'),
  );
  expect(() => render('quorate:1.10.0', 'quorate:v1.9.0@sha256:00')).toThrow('is older than image');
  expect(() => render('quorate:1.10.0', 'quorate:latest')).not.toThrow();
});

test("the backup pod may share a member's machine, and can have its own affinity", async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  const required = 'requiredDuringSchedulingIgnoredDuringExecution';
  const avoid = (name: string): object => ({
    topologyKey: 'kubernetes.io/hostname',
    labelSelector: { matchLabels: { 'app.kubernetes.io/name': name } },
  });
  const nodeAffinity = {
    [required]: { nodeSelectorTerms: [{ matchExpressions: [{ key: 'ssd', operator: 'Exists' }] }] },
  };
  const affinity = { nodeAffinity, podAntiAffinity: { [required]: [avoid('quorate'), avoid('kafka')] } };
  const path = 'spec.template.spec.affinity';
  const inherited = normalize(renderWithBackup(helm, { affinity, gateways: 1 }));
  expect(inherited['StatefulSet quorate']).toHaveProperty(path, affinity);
  expect(inherited['Deployment quorate-gateway']).toHaveProperty(path, affinity);
  expect(inherited['Deployment quorate-backup']).toHaveProperty(path, {
    nodeAffinity,
    podAntiAffinity: { [required]: [avoid('kafka')] },
  });
  const replaced = normalize(renderWithBackup(helm, { affinity, backup: { affinity: { nodeAffinity } } }));
  expect(replaced['Deployment quorate-backup']).toHaveProperty(path, { nodeAffinity });
});

test('renders pods without a fixed user or group, for OpenShift', async ({ skip }) => {
  const ids = ['runAsUser', 'runAsGroup', 'fsGroup'].map((name) => `podSecurityContext.${name}=null`);
  const text = renderChart(
    join(await installKubernetes(skip), 'helm'),
    'quorate',
    chart,
    `--set=gateways=2,tls=true,${ids.join(',')}`,
  );
  expect(text.match(/runAsNonRoot/g)).toHaveLength(2);
  expect(text).not.toContain('65532');
});

test('renders the same objects without the values added after 0.6.0, as with --reuse-values', async ({ skip }) => {
  const helm = join(await installKubernetes(skip), 'helm');
  const absent =
    '--set=serviceAccount=null,podSecurityContext=null,gatewaySettings=null,env=null,volumes=null,minDomains=null,monitoringLabels=null,manualUrl=null,backup=null';
  expect(renderChart(helm, 'quorate', chart, ...allComponents, absent)).toBe(
    renderChart(helm, 'quorate', chart, ...allComponents),
  );
});

test.for([
  ['podSecurityContext.fsGroup=1000650000', 'fs-group: "1000650000"', 2],
  ['podSecurityContext.fsGroup=null,podSecurityContext.runAsGroup=1000', 'fs-group: "1000"', 2],
  ['replicas=5,minDomains=true', 'minDomains: 5', 1],
  ['replicas=5,minDomains=3', 'minDomains: 3', 1],
  ['replicas=5', 'minDomains', 0],
  ['monitoringLabels.release=stack', '"release":"stack"', 3],
  ['manualUrl=https://docs.example/q/', 'runbook_url: https://docs.example/q/operations.html#quoratenodedown', 1],
] as const)('%s renders %s in %i objects', async ([values, expected, count], { skip }) => {
  const text = renderChart(
    join(await installKubernetes(skip), 'helm'),
    'quorate',
    chart,
    ...allComponents,
    `--set=${values}`,
  );
  expect(text.split(expected)).toHaveLength(count + 1);
});

const createPodSeries = (labels: string, count: number, up: string, ready = up): object[] =>
  Array.from({ length: count }, (_, pod) => [
    { series: `up{${labels}, pod="${pod}"}`, values: up },
    { series: `quorate_ready{${labels}, pod="${pod}"}`, values: ready },
  ]).flat();

test.for([
  { scenario: 'all pods are ready', pods: 5, up: '1x90', ready: '1x90', alerts: [] },
  { scenario: 'one pod is Pending', pods: 4, up: '1x90', ready: '1x90', alerts: ['QuoratePodMissing'] },
  { scenario: 'no pod ever started', pods: 0, up: '', ready: '', alerts: ['QuorateDown'] },
  { scenario: 'all pods become Pending', pods: 5, up: '1x9 stale', ready: '1x9 stale', alerts: ['QuorateDown'] },
  { scenario: 'no pod is ready', pods: 5, up: '1x90', ready: '0x90', alerts: ['QuorateDown', 'QuorateNodeNotReady'] },
])('raises $alerts if $scenario, regardless of other releases', async ({ pods, up, ready, alerts }, { skip }) => {
  const text = renderChart(
    join(await installKubernetes(skip), 'helm'),
    'quorate',
    chart,
    '--namespace=production',
    '--set=monitoring=true,replicas=5',
  );
  const rule = parseManifests(text).find(({ kind }) => kind === 'PrometheusRule') as Manifest & { spec: object };
  const ruleTest = {
    interval: '1m',
    input_series: [
      ...createPodSeries('job="quorate", namespace="production"', pods, up, ready),
      ...createPodSeries('job="quorate", namespace="staging"', 3, '1x90'),
      ...createPodSeries('job="other-quorate", namespace="production"', 3, '0x90'),
    ],
    promql_expr_test: ['20m', '90m'].map((time) => ({
      expr: 'group by (alertname) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
    })),
  };
  writeFileSync(join(directory, 'rules.yaml'), JSON.stringify(rule.spec));
  writeFileSync(join(directory, 'test.yaml'), JSON.stringify({ rule_files: ['rules.yaml'], tests: [ruleTest] }));
  const { status, stderr } = spawnSync('promtool', ['test', 'rules', join(directory, 'test.yaml')], {
    encoding: 'utf8',
  });
  expect(status, stderr).toBe(0);
});
