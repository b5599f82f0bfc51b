export * from '../../src/cli/dev/sample/protobuf-writer.ts';
