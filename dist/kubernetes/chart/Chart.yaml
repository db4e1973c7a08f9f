apiVersion: v2
name: gofs-csi
description: Volumes of a gofs pool for PersistentVolumeClaims
# "make chart" fills in the version of gofs.
version: 0.0.0
appVersion: 0.0.0
