apiVersion: v2
name: gofs-csi
description: Volumes of a gofs pool for PersistentVolumeClaims
version: 0.3.0
appVersion: 0.3.0
