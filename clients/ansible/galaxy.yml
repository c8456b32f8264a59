namespace: muster
name: cluster
version: 0.5.0
description: Inventory and modules for Muster clusters
readme: README.md
authors: [The Muster authors]
license: [Apache-2.0]
