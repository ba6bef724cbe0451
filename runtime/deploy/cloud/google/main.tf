# Three masters in three zones and an autoscaling group of agents, in a dedicated network. The
# project and region come from the provider. Enable the APIs compute, iam, iap and secretmanager.
terraform {
  required_providers {
    google = { source = "hashicorp/google", version = "~> 7.0" }
  }
}

# The image must include cloud-init, which Google's Debian images do not.
variable "image" { default = "ubuntu-os-cloud/ubuntu-2404-lts-amd64" }
variable "machine_type" { default = "e2-standard-2" }

data "google_compute_zones" "all" {}

locals {
  # The list can contain AI zones, such as us-central1-ai1a, which take no ordinary machines.
  zones = [for zone in data.google_compute_zones.all.names : zone if can(regex("-[a-z]$", zone))]

  store    = "google:projects/${google_compute_network.this.project}/secrets/${var.name}-"
  accounts = [for account in google_service_account.this : account.email]
  # Each entry is: account, secret, role.
  rights = toset([
    "agent agent secretAccessor", "master agent secretVersionManager",
    "master master secretAccessor", "master master secretVersionManager",
    "master founded secretAccessor", "master founded secretVersionAdder",
  ])
}

resource "google_compute_network" "this" {
  name                    = var.name
  auto_create_subnetworks = false
  mtu                     = 1500 # matches the containers' bridges; the default is 1460
}

# Agents use a separate subnet, so that an agent cannot take the address of a lost master.
resource "google_compute_subnetwork" "this" {
  for_each      = { master = "0.0/22", agent = "128.0/17" }
  name          = "${var.name}-${each.key}"
  network       = google_compute_network.this.id
  ip_cidr_range = "${var.network}.${each.value}"
  depends_on    = [google_compute_router_nat.this]

  private_ip_google_access = true
}

# No host has a public address.
resource "google_compute_router" "this" {
  name    = var.name
  network = google_compute_network.this.id
}

resource "google_compute_router_nat" "this" {
  name                               = var.name
  router                             = google_compute_router.this.name
  nat_ip_allocate_option             = "AUTO_ONLY"
  source_subnetwork_ip_ranges_to_nat = "ALL_SUBNETWORKS_ALL_IP_RANGES"

  # By default, all tasks of an agent share 64 connections to one outside address and port.
  enable_dynamic_port_allocation      = true
  enable_endpoint_independent_mapping = false
  min_ports_per_vm                    = 1024
  max_ports_per_vm                    = 32768
}

resource "google_compute_firewall" "cluster" {
  name                    = "${var.name}-cluster"
  network                 = google_compute_network.this.id
  source_service_accounts = local.accounts
  target_service_accounts = local.accounts
  allow { protocol = "all" }
}

resource "google_compute_firewall" "ssh" {
  name          = "${var.name}-ssh"
  network       = google_compute_network.this.id
  source_ranges = ["35.235.240.0/20"] # Google's Identity-Aware Proxy
  allow {
    protocol = "tcp"
    ports    = ["22"]
  }
}

resource "google_service_account" "this" {
  for_each   = toset(["master", "agent"])
  account_id = "${var.name}-${each.key}"
}

# The masters add the secret versions, so Terraform's state contains no tokens.
resource "google_secret_manager_secret" "this" {
  for_each  = toset(["master", "agent", "founded"])
  secret_id = "${var.name}-${each.key}"
  replication {
    auto {}
  }
}

resource "google_secret_manager_secret_iam_member" "this" {
  for_each  = local.rights
  member    = google_service_account.this[split(" ", each.key)[0]].member
  secret_id = google_secret_manager_secret.this[split(" ", each.key)[1]].id
  role      = "roles/secretmanager.${split(" ", each.key)[2]}"
}

resource "google_compute_instance" "master" {
  count        = 3
  name         = "${var.name}-master-${count.index + 1}"
  zone         = local.zones[count.index]
  machine_type = var.machine_type
  metadata     = { user-data = local.user_data }
  boot_disk {
    initialize_params {
      image = var.image
      size  = var.disk_gb
      type  = "pd-balanced"
    }
  }
  network_interface {
    subnetwork = google_compute_subnetwork.this["master"].id
    network_ip = local.masters[count.index]
  }
  service_account {
    email  = google_service_account.this["master"].email
    scopes = ["cloud-platform"]
  }
  # Changing these would replace or stop all masters at once. Use -replace on one at a time.
  lifecycle { ignore_changes = [boot_disk, zone, machine_type, metadata] }
}

resource "google_compute_instance_template" "agent" {
  name_prefix  = "${var.name}-agent-"
  machine_type = var.machine_type
  metadata     = { user-data = local.user_data }
  disk {
    source_image = var.image
    disk_size_gb = var.disk_gb
    disk_type    = "pd-balanced"
    auto_delete  = false # The group also replaces instances, to repair them or balance its zones.
  }
  network_interface { subnetwork = google_compute_subnetwork.this["agent"].id }
  service_account {
    email  = google_service_account.this["agent"].email
    scopes = ["cloud-platform"]
  }
  lifecycle { create_before_destroy = true }
}

resource "google_compute_region_instance_group_manager" "agents" {
  name               = "${var.name}-agents"
  base_instance_name = "${var.name}-agent"
  version { instance_template = google_compute_instance_template.agent.self_link_unique }
}

resource "google_compute_region_autoscaler" "agents" {
  name   = "${var.name}-agents"
  target = google_compute_region_instance_group_manager.agents.id
  autoscaling_policy {
    mode            = "ONLY_SCALE_OUT" # An idle host can still have persistent volumes.
    min_replicas    = var.agents.min
    max_replicas    = var.agents.max
    cooldown_period = 180
    cpu_utilization { target = 0.6 }
  }
}

output "ssh" { value = "gcloud compute ssh ${var.name}-master-1 --tunnel-through-iap --zone ${google_compute_instance.master[0].zone}" }
