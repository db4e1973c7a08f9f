package fop

// ForgetAttrs removes the inode's attributes from a reply. It is for a reply from a copy that may have missed other
// changes, whose stale attributes the kernel would cache.
func (r *InodeReply) ForgetAttrs() { r.Pre, r.Post = Iatt{}, Iatt{} }

// ForgetAttrs: see InodeReply.
func (r *WritevReply) ForgetAttrs() { r.Pre, r.Post = Iatt{}, Iatt{} }

// ForgetAttrs: see InodeReply.
func (r *CopyRangeReply) ForgetAttrs() { r.Pre, r.Post = Iatt{}, Iatt{} }

// ForgetAttrs takes out the attributes of the directory: see InodeReply.
func (r *EntryReply) ForgetAttrs() { r.PreDir, r.PostDir = Iatt{}, Iatt{} }

// ForgetAttrs takes out the attributes of the directory: see InodeReply.
func (r *RemoveReply) ForgetAttrs() { r.PreDir, r.PostDir = Iatt{}, Iatt{} }

// ForgetAttrs takes out the attributes of both directories: see InodeReply.
func (r *RenameReply) ForgetAttrs() {
	r.PreOldDir, r.PostOldDir, r.PreNewDir, r.PostNewDir = Iatt{}, Iatt{}, Iatt{}, Iatt{}
}
