/** How `cluster/bootstrap` uses the existing data directories to decide which nodes to start. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, test } from 'vitest';
import { assignPorts } from '../../../src/cli/dev/local-cluster.ts';
import { type DataDirectoryInfo, deriveMembers, readDataDirectories } from '../../../src/cli/dev/local-members.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, type Configuration, toNodeId } from '../../../src/raft/types.ts';
import { TestNode } from '../../api/test-node.ts';

const createConfiguration = (...replicas: string[]): Configuration =>
  createVoterConfiguration(replicas.map(asReplicaId));
const threeVoters = createConfiguration('n1#a', 'n2#b', 'n3#c');

function createDirectoryInfo(
  replica: string,
  configuration: Configuration | null = threeVoters,
  index = 0,
): DataDirectoryInfo {
  const newestConfiguration = configuration && { index: asIndex(index), configuration };
  return { id: toNodeId(asReplicaId(replica)), replica: asReplicaId(replica), newestConfiguration };
}

describe('deriveMembers', () => {
  it('lists all members if all directories exist', () => {
    expect(
      deriveMembers([createDirectoryInfo('n1#a'), createDirectoryInfo('n2#b'), createDirectoryInfo('n3#c')]),
    ).toEqual({
      ids: ['n1', 'n2', 'n3'],
      idsWithData: ['n1', 'n2', 'n3'],
      idsWithoutData: [],
      hasQuorum: true,
    });
  });

  it.each([
    ['is missing', []],
    ['was wiped and has not rejoined', [createDirectoryInfo('n2#new', null)]],
  ])('lists a node whose directory %s as a member without data', (_, directories) => {
    expect(deriveMembers([createDirectoryInfo('n1#a'), ...directories, createDirectoryInfo('n3#c')])).toEqual({
      ids: ['n1', 'n2', 'n3'],
      idsWithData: ['n1', 'n3'],
      idsWithoutData: ['n2'],
      hasQuorum: true,
    });
  });

  it('detects a lost majority', () => {
    expect(deriveMembers([createDirectoryInfo('n3#c')])).toMatchObject({
      idsWithData: ['n3'],
      idsWithoutData: ['n1', 'n2'],
      hasQuorum: false,
    });
  });

  it('uses the newest configuration, whichever directory contains it', () => {
    const directories = [
      createDirectoryInfo('n1#a'),
      createDirectoryInfo('n2#b'),
      createDirectoryInfo('n3#c', createConfiguration('n2#b', 'n3#c', 'n4#d'), 70),
      createDirectoryInfo('n4#d'),
    ];
    expect(deriveMembers(directories)).toMatchObject({ ids: ['n2', 'n3', 'n4'], idsWithoutData: [], hasQuorum: true });
  });

  it('requires a majority of both voter sets during joint consensus', () => {
    const joint = { ...createConfiguration('n1#a', 'n4#d', 'n5#e'), outgoing: threeVoters.voters };
    expect(deriveMembers([createDirectoryInfo('n1#a', joint), createDirectoryInfo('n2#b', joint)])?.hasQuorum).toBe(
      false,
    );
    expect(
      deriveMembers([
        createDirectoryInfo('n1#a', joint),
        createDirectoryInfo('n2#b', joint),
        createDirectoryInfo('n4#d', joint),
      ])?.hasQuorum,
    ).toBe(true);
  });

  it('returns null if no directory belongs to a cluster', () => {
    expect(deriveMembers([])).toBeNull();
    expect(deriveMembers([createDirectoryInfo('n1#a', null)])).toBeNull();
  });
});

test('reads the members from a data directory, but not while its node is running', async () => {
  const parent = mkdtempSync(join(tmpdir(), 'quorate-members-'));
  const node = await TestNode.start({}, join(parent, 'n1'));
  await expect(readDataDirectories(parent)).rejects.toMatchObject({ code: 'locked' });
  await node.stopAndKeepData();
  expect(deriveMembers(await readDataDirectories(parent))).toEqual({
    ids: ['n1'],
    idsWithData: ['n1'],
    idsWithoutData: [],
    hasQuorum: true,
  });
  rmSync(parent, { recursive: true });
  expect(await readDataDirectories(parent)).toEqual([]);
});

test('assigns a node the same ports regardless of the other nodes', () => {
  const getGrpcPorts = (...ids: string[]): number[] => assignPorts(4317, ids).map(({ grpc }) => grpc);
  expect(getGrpcPorts('n1', 'n2', 'n3')).toEqual([4317, 4327, 4337]);
  expect(getGrpcPorts('n2', 'spare', 'n4')).toEqual([4327, 4357, 4347]);
});
