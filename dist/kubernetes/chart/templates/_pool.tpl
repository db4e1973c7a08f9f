{{- /* The names of the servers in a pool's file, separated by commas. */ -}}
{{- define "serversOf" -}}
  {{- if not (kindIs "string" .) }}{{ fail "pool is the text of a file; use --set-file pool=pool.yaml" }}{{ end -}}
  {{- $file := fromYaml . -}}
  {{- if hasKey $file "Error" }}{{ fail (print "pool is not YAML: " $file.Error) }}{{ end -}}
  {{- if not (kindIs "map" (get $file "servers")) }}{{ fail "pool needs 'servers:', and below it a 'NAME:' for each" }}{{ end -}}
  {{- range keys $file.servers -}}
    {{- if not (regexMatch "^[A-Za-z0-9_.:-]*[A-Za-z0-9]$" .) }}{{ fail (printf "%q in pool is not a host name or an address" .) }}{{ end -}}
  {{- end -}}
  {{- keys $file.servers | sortAlpha | join "," -}}
{{- end -}}

{{- /* The servers that the driver talks to. */ -}}
{{- define "servers" -}}
  {{- if and .Values.pool .Values.servers }}{{ fail "set either pool or servers, not both" }}{{ end -}}
  {{- if .Values.pool }}{{ template "serversOf" .Values.pool }}
  {{- else }}{{ required "set pool, or the servers of a pool outside the cluster" (join "," .Values.servers) }}{{ end -}}
{{- end -}}
