/** A real Kubernetes API server accepts the manifests in cluster/k8s without warnings. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { manifestDirectory, parseManifests, kustomizeAllComponents } from '../cluster/kustomize.ts';
import { installKubernetes, startKubernetes } from './kubernetes-api.ts';

/** API groups that are unknown unless their operators are installed. */
const operatorApiGroups = /^(?:cert-manager\.io|monitoring\.coreos\.com)\//;

test('the Kubernetes API server accepts the manifests', async ({ skip }) => {
  const programs = await installKubernetes(skip);
  const { kubectl } = await startKubernetes(programs);
  const sidecar = parseManifests(readFileSync(join(manifestDirectory, 'sidecar.yaml'), 'utf8'));
  const items = [...kustomizeAllComponents(join(programs, 'kubectl')), ...sidecar].filter(
    ({ apiVersion }) => !operatorApiGroups.test(apiVersion),
  );
  const list = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
  const apply = ['apply', '--server-side', '--dry-run=server', '--validate=strict', '--filename=-'];
  expect(kubectl(apply, list)).toMatchObject({ status: 0, stderr: '' });
  const misspelled = list.replace('"podManagementPolicy"', '"podManagementPolicies"');
  expect(kubectl(apply, misspelled).stderr).toContain('podManagementPolicies');
});
