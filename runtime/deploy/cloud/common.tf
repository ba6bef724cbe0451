# What both modules share. Each has a link to this file, and defines `local.store`.
variable "name" { default = "tepui" }    # the prefix of all names
variable "network" { default = "10.77" } # the first half of all addresses
variable "disk_gb" { default = 100 }

variable "package_url" {
  description = "Where hosts download the .deb. It is in the user data, so it must not be secret."
  type        = string
  validation {
    condition     = can(regex("^https?://[\\w.~:/%+-]+$", var.package_url))
    error_message = "Give an http or https URL without a login or a query."
  }
}

variable "package_sha256" {
  type = string
  validation {
    condition     = can(regex("^[0-9a-f]{64}$", var.package_sha256))
    error_message = "Give the 64 digits from SHA256SUMS."
  }
}

variable "agents" {
  description = "The group grows above min while its CPUs are more than 60 % busy."
  default     = { min = 2, max = 10 }
}

locals {
  masters = [for n in [1, 2, 3] : "${var.network}.${n}.10"]
  user_data = templatefile("${path.module}/../cloud-init/user-data.yaml", {
    masters     = join(",", local.masters), store = local.store, token = ""
    package_url = var.package_url, package_sha256 = var.package_sha256
  })
}

output "masters" { value = local.masters }
