"""Exports fitted models of other libraries as files, and predicts with them so that an import can be verified."""
