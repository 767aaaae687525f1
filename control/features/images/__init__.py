"""The cluster's own image registry.

A StoredImage names an image and lists its blobs. Every control node keeps the blobs in a content
store (`engine`), separately for each namespace, and deletes those that no object lists
(`store`). A push uploads to any control node, over gRPC (`service`) or with OCI's distribution API
(`distribution`). The leader writes the object once a majority has all its blobs (`commits`). It
also restores missing copies, and deletes unused images (`keeper`).
"""
