# Three NATS servers, and models in a cloud bucket.
ha: {enabled: true, secret: my-passwords}
store: {url: "s3://models/tidemill?region=eu-central-1", secret: aws}
