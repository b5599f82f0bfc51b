/** Runs `kubectl kustomize` on cluster/k8s. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import type { Manifest } from './manifest-schema.ts';

export const manifestDirectory = join(import.meta.dirname, '../../cluster/k8s');

export const parseManifests = (text: string): Manifest[] =>
  parseAllDocuments(text).map((document) => document.toJS() as Manifest);

/** Builds the manifests with all components enabled. Throws if kubectl prints an error or a warning. */
export function kustomizeAllComponents(kubectl = 'kubectl'): Manifest[] {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-k8s-'));
  try {
    cpSync(manifestDirectory, directory, { recursive: true });
    const path = join(directory, 'kustomization.yaml');
    writeFileSync(path, readFileSync(path, 'utf8').replaceAll(/^# - /gm, '- '));
    const { stdout, stderr } = spawnSync(kubectl, ['kustomize', directory], { encoding: 'utf8' });
    if (stderr !== '') throw new Error(stderr);
    return parseManifests(stdout);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
