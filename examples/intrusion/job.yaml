# Predicts whether a network connection is an attack. The data is NSL-KDD, with one connection per row.
model: intrusion
stream: {topic: intrusion, from: earliest}
label: {column: attack, negative: normal}   # everything that is not normal is an attack
features:
  - {name: protocol_type, column: protocol_type, hash: {}}
  - {name: service, column: service, hash: {}}
  - {name: flag, column: flag, hash: {}}
  - {name: land, column: land, hash: {}}
  - {name: wrong_fragment, column: wrong_fragment, hash: {}}
  - {name: urgent, column: urgent, hash: {}}
  - {name: num_failed_logins, column: num_failed_logins, hash: {}}
  - {name: logged_in, column: logged_in, hash: {}}
  - {name: root_shell, column: root_shell, hash: {}}
  - {name: su_attempted, column: su_attempted, hash: {}}
  - {name: num_shells, column: num_shells, hash: {}}
  - {name: num_access_files, column: num_access_files, hash: {}}
  - {name: is_host_login, column: is_host_login, hash: {}}
  - {name: is_guest_login, column: is_guest_login, hash: {}}
  - {name: src_bytes, column: src_bytes, bucketize: {geometric: [1, 1000000, 40]}}
  - {name: dst_bytes, column: dst_bytes, bucketize: {geometric: [1, 1000000, 40]}}
  - {name: duration, column: duration, bucketize: {geometric: [1, 40000, 16]}}
  - {name: hot, column: hot, bucketize: {edges: [1, 2, 3, 5, 10, 30, 100]}}
  - {name: num_compromised, column: num_compromised, bucketize: {edges: [1, 2, 3, 5, 10, 30, 100]}}
  - {name: num_root, column: num_root, bucketize: {edges: [1, 2, 3, 5, 10, 30, 100]}}
  - {name: num_file_creations, column: num_file_creations, bucketize: {edges: [1, 2, 3, 5, 10, 30, 100]}}
  - {name: count, column: count, bucketize: {geometric: [1, 512, 28]}}
  - {name: srv_count, column: srv_count, bucketize: {geometric: [1, 512, 28]}}
  - {name: dst_host_count, column: dst_host_count, bucketize: {uniform: [0, 255, 18]}}
  - {name: dst_host_srv_count, column: dst_host_srv_count, bucketize: {uniform: [0, 255, 18]}}
  - {name: serror_rate, column: serror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: srv_serror_rate, column: srv_serror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: rerror_rate, column: rerror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: srv_rerror_rate, column: srv_rerror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: same_srv_rate, column: same_srv_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: diff_srv_rate, column: diff_srv_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: srv_diff_host_rate, column: srv_diff_host_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_same_srv_rate, column: dst_host_same_srv_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_diff_srv_rate, column: dst_host_diff_srv_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_same_src_port_rate, column: dst_host_same_src_port_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_srv_diff_host_rate, column: dst_host_srv_diff_host_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_serror_rate, column: dst_host_serror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_srv_serror_rate, column: dst_host_srv_serror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_rerror_rate, column: dst_host_rerror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {name: dst_host_srv_rerror_rate, column: dst_host_srv_rerror_rate, bucketize: {uniform: [0, 1, 21]}}
  - {cross: [service, flag]}
  - {cross: [protocol_type, src_bytes]}
  - {cross: [service, src_bytes]}
  - {cross: [flag, dst_host_same_srv_rate]}
architecture: {kind: logistic}
optimizer: {sparse: {ftrl: {alpha: 0.3, beta: 0.1}}, dense: {adagrad: {lr: 0.05}}}
train: {batch: 10, linger: 20ms, staleness: 0, snapshot: {every: 500 rows, keep: 100}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 1000}
