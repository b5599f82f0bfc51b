/** Which nodes `cluster/bootstrap` starts, by the data that is left. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, test } from 'vitest';
import { assignPorts } from '../../cluster/local-cluster.ts';
import { type DataDirectoryInfo, deriveMembers, readDataDirectories } from '../../cluster/local-members.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, asReplicaId, type Configuration, toNodeId } from '../../src/raft/types.ts';
import { OneNode } from '../api/one-node.ts';

const voters = (...replicas: string[]): Configuration => createVoterConfiguration(replicas.map(asReplicaId));
const three = voters('n1#a', 'n2#b', 'n3#c');

function data(replica: string, configuration: Configuration | null = three, index = 0): DataDirectoryInfo {
  const newest = configuration && { index: asIndex(index), configuration };
  return { id: toNodeId(asReplicaId(replica)), replica: asReplicaId(replica), newest };
}

describe('the members come from the data that is left', () => {
  it('all of them', () => {
    expect(deriveMembers([data('n1#a'), data('n2#b'), data('n3#c')])).toEqual({
      ids: ['n1', 'n2', 'n3'],
      withData: ['n1', 'n2', 'n3'],
      withoutData: [],
      hasMajority: true,
    });
  });

  it.each([
    ['is gone', []],
    ['was emptied and has not been taken back', [data('n2#new', null)]],
  ])('one whose directory %s is a member without data', (_, found) => {
    expect(deriveMembers([data('n1#a'), ...found, data('n3#c')])).toEqual({
      ids: ['n1', 'n2', 'n3'],
      withData: ['n1', 'n3'],
      withoutData: ['n2'],
      hasMajority: true,
    });
  });

  it('a lost majority', () => {
    expect(deriveMembers([data('n3#c')])).toMatchObject({
      withData: ['n3'],
      withoutData: ['n1', 'n2'],
      hasMajority: false,
    });
  });

  it('n4 was added and n1 removed: the newest says so, wherever it stands', () => {
    const found = [data('n1#a'), data('n2#b'), data('n3#c', voters('n2#b', 'n3#c', 'n4#d'), 70), data('n4#d')];
    expect(deriveMembers(found)).toMatchObject({ ids: ['n2', 'n3', 'n4'], withoutData: [], hasMajority: true });
  });

  it('while the members change, both halves decide', () => {
    const joint = { ...voters('n1#a', 'n4#d', 'n5#e'), outgoing: three.voters };
    expect(deriveMembers([data('n1#a', joint), data('n2#b', joint)])?.hasMajority).toBe(false);
    expect(deriveMembers([data('n1#a', joint), data('n2#b', joint), data('n4#d', joint)])?.hasMajority).toBe(true);
  });

  it('none, where no directory belongs to a cluster', () => {
    expect(deriveMembers([])).toBeNull();
    expect(deriveMembers([data('n1#a', null)])).toBeNull();
  });
});

test('a data directory says who the members are; not while a node runs on it', async () => {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-members-'));
  const node = await OneNode.start({}, join(parent, 'n1'));
  await expect(readDataDirectories(parent)).rejects.toMatchObject({ code: 'locked' });
  await node.stopAndKeepData();
  expect(deriveMembers(await readDataDirectories(parent))).toEqual({
    ids: ['n1'],
    withData: ['n1'],
    withoutData: [],
    hasMajority: true,
  });
  rmSync(parent, { recursive: true });
  expect(await readDataDirectories(parent)).toEqual([]);
});

test('a node has the same ports whoever else is there', () => {
  const ports = (...ids: string[]): number[] => assignPorts(4317, ids).map(({ grpc }) => grpc);
  expect(ports('n1', 'n2', 'n3')).toEqual([4317, 4327, 4337]);
  expect(ports('n2', 'spare', 'n4')).toEqual([4327, 4357, 4347]);
});
