apiVersion: v2
name: tidemill
description: Trains models on event streams and serves only the versions that proved themselves
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/tidemill/tidemill
