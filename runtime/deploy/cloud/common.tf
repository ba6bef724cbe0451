# Shared by the AWS and Google modules. Each has a symlink to this file, and defines `local.store`.
variable "name" { default = "tepui" }    # the prefix of all names
variable "network" { default = "10.77" } # the first two octets of all addresses
variable "disk_gb" { default = 100 }

variable "package_url" {
  description = "The URL of the .deb. It appears in the user data, so it must not contain secrets."
  type        = string
  validation {
    condition     = can(regex("^https?://[\\w.~:/%+-]+$", var.package_url))
    error_message = "Must be an http or https URL without credentials or a query string."
  }
}

variable "package_sha256" {
  type = string
  validation {
    condition     = can(regex("^[0-9a-f]{64}$", var.package_sha256))
    error_message = "Must be the 64 hexadecimal digits from SHA256SUMS."
  }
}

variable "agents" {
  description = "The size of the agent group. It grows above min while CPU usage exceeds 60 %, and never shrinks."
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
