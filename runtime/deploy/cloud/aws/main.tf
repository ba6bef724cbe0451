# Three masters in three zones and an autoscaling group of agents, in a dedicated VPC.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "admin_cidr" {
  description = "The network that may connect to the hosts by SSH. No other access is allowed."
  type        = string
  validation {
    condition     = can(regex("^[0-9.]+/(1[6-9]|2[0-9]|3[0-2])$", var.admin_cidr))
    error_message = "Must be a network of /16 or smaller, such as 203.0.113.7/32."
  }
}

variable "image" { type = string }               # an AMI of Debian 12 or later, for amd64
variable "key_name" { type = string }            # an EC2 key pair, for SSH
variable "root_device" { default = "/dev/xvda" } # for Ubuntu, /dev/sda1
variable "instance_type" { default = "m6i.large" }

data "aws_region" "this" {}
data "aws_availability_zones" "all" {
  filter {
    name   = "opt-in-status" # Local Zones lack most instance types.
    values = ["opt-in-not-required"]
  }
}

locals {
  # Agents use separate subnets, so that an agent cannot take the address of a lost master.
  subnets = ["1.0/24", "2.0/24", "3.0/24", "64.0/18", "128.0/18", "192.0/18"]
  # The masters create the parameters, so Terraform's state contains no tokens. The parameters
  # outlive the VPC, so their path includes its ID to keep a later cluster from using them.
  path  = "/tepui/${aws_vpc.this.id}/"
  arn   = "${replace(split(":vpc/", aws_vpc.this.arn)[0], ":ec2:", ":ssm:")}:parameter${local.path}"
  store = "aws:${data.aws_region.this.region}:${local.path}"
  rights = {
    master = [{ Effect = "Allow", Action = ["ssm:GetParameter", "ssm:PutParameter"], Resource = "${local.arn}*" }]
    agent = [
      { Effect = "Allow", Action = "ssm:GetParameter", Resource = "${local.arn}agent" },
      # The standard policy for Session Manager, if attached, would allow reading all parameters.
      { Effect = "Deny", Action = "ssm:*", Resource = "${local.arn}master" },
    ]
  }
}

resource "aws_vpc" "this" {
  cidr_block = "${var.network}.0.0/16"
  tags       = { Name = var.name }
}

resource "aws_internet_gateway" "this" { vpc_id = aws_vpc.this.id }

resource "aws_route" "out" {
  route_table_id         = aws_vpc.this.main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this.id
}

resource "aws_subnet" "this" {
  count                   = 6
  vpc_id                  = aws_vpc.this.id
  cidr_block              = "${var.network}.${local.subnets[count.index]}"
  availability_zone       = data.aws_availability_zones.all.names[count.index % 3]
  map_public_ip_on_launch = true
  depends_on              = [aws_route.out]
  lifecycle { ignore_changes = [availability_zone] }
}

resource "aws_security_group" "hosts" { vpc_id = aws_vpc.this.id }

resource "aws_vpc_security_group_ingress_rule" "cluster" {
  security_group_id            = aws_security_group.hosts.id
  referenced_security_group_id = aws_security_group.hosts.id
  ip_protocol                  = "-1"
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  security_group_id = aws_security_group.hosts.id
  cidr_ipv4         = var.admin_cidr
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = 22
}

resource "aws_vpc_security_group_egress_rule" "all" {
  security_group_id = aws_security_group.hosts.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}

resource "aws_iam_role" "this" {
  for_each    = toset(["master", "agent"])
  name_prefix = "${var.name}-${each.key}-"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "this" {
  for_each = aws_iam_role.this
  role     = each.value.name
  policy   = jsonencode({ Version = "2012-10-17", Statement = local.rights[each.key] })
}

resource "aws_iam_instance_profile" "this" {
  for_each = aws_iam_role.this
  role     = each.value.name
}

resource "aws_instance" "master" {
  count                  = 3
  ami                    = var.image
  instance_type          = var.instance_type
  key_name               = var.key_name
  subnet_id              = aws_subnet.this[count.index].id
  private_ip             = local.masters[count.index]
  vpc_security_group_ids = [aws_security_group.hosts.id]
  iam_instance_profile   = aws_iam_instance_profile.this["master"].name
  user_data              = local.user_data
  tags                   = { Name = "${var.name}-master-${count.index + 1}" }
  metadata_options { http_tokens = "required" }
  root_block_device {
    volume_size           = var.disk_gb
    encrypted             = true
    delete_on_termination = false
  }
  # Changing these would replace or stop all masters at once. Use -replace on one at a time.
  lifecycle { ignore_changes = [ami, user_data, key_name, instance_type] }
}

resource "aws_launch_template" "agent" {
  image_id               = var.image
  instance_type          = var.instance_type
  key_name               = var.key_name
  vpc_security_group_ids = [aws_security_group.hosts.id]
  user_data              = base64encode(local.user_data)
  iam_instance_profile { arn = aws_iam_instance_profile.this["agent"].arn }
  metadata_options { http_tokens = "required" }
  block_device_mappings {
    device_name = var.root_device
    ebs {
      volume_size = var.disk_gb
      encrypted   = true
      # The group also ends instances to balance its zones, and after a failed health check.
      delete_on_termination = false
    }
  }
}

resource "aws_autoscaling_group" "agents" {
  name_prefix         = "${var.name}-agents-"
  min_size            = var.agents.min
  max_size            = var.agents.max
  vpc_zone_identifier = slice(aws_subnet.this[*].id, 3, 6)
  launch_template {
    id      = aws_launch_template.agent.id
    version = aws_launch_template.agent.latest_version
  }
}

resource "aws_autoscaling_policy" "cpu" {
  name                   = "cpu"
  autoscaling_group_name = aws_autoscaling_group.agents.name
  policy_type            = "TargetTrackingScaling"
  target_tracking_configuration {
    target_value     = 60
    disable_scale_in = true # An idle host can still have persistent volumes.
    predefined_metric_specification { predefined_metric_type = "ASGAverageCPUUtilization" }
  }
}

output "ssh_addresses" { value = aws_instance.master[*].public_ip }
output "security_group" { value = aws_security_group.hosts.id }
