// Writes or reads one order with @kafkajs/confluent-schema-registry. The arguments are as for main.go.
const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry')

const [host, format, topic, hex] = process.argv.slice(2)
const SCHEMAS = {
  avro: JSON.stringify({
    type: 'record', name: 'Order', namespace: 'shop',
    fields: [{ name: 'item', type: 'string' }, { name: 'count', type: 'int' }],
  }),
  json: JSON.stringify({ type: 'object', properties: { item: { type: 'string' }, count: { type: 'integer' } } }),
  protobuf: 'syntax = "proto3"; package shop; message Order { string item = 1; int32 count = 2; }',
}

async function main() {
  // Go's serializer names draft 2020-12, whose meta-schema this library's validator does not have.
  const registry = new SchemaRegistry({ host }, { [SchemaType.JSON]: { validateSchema: false, strict: false } })
  if (hex) return JSON.stringify(await registry.decode(Buffer.from(hex, 'hex')))
  const schema = { type: SchemaType[format.toUpperCase()], schema: SCHEMAS[format] }
  const { id } = await registry.register(schema, { subject: `${topic}-value` })
  return (await registry.encode(id, { item: 'green tea', count: 3 })).toString('hex')
}

main().then(console.log)
