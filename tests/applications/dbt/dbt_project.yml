name: meters
profile: meters
flags:
  send_anonymous_usage_stats: false
models:
  meters:
    +persist_docs: {relation: true, columns: true}
    +grants:
      select: ["{{ var('reader', 'analyst') }}"]
