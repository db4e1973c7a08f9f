apiVersion: v2
name: gofs-csi
description: Volumes for PersistentVolumeClaims, from a gofs pool in the cluster or outside it
# "make chart" fills in the version of gofs.
version: 0.0.0
appVersion: 0.0.0
