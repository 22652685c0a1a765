# A region's origins and relays.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "network" {
  type = string
}

variable "origins" {
  type = number
}

variable "node" {
  description = "What setup.tftpl needs besides the role and the name"
  type        = map(string)
  sensitive   = true
}

variable "instance_type" {
  type    = string
  default = "c7i.large"
}

data "aws_ami" "debian" {
  most_recent = true
  # The Debian project's account.
  owners = ["136693071363"]
  filter {
    name   = "name"
    values = ["debian-12-amd64-*"]
  }
}

resource "aws_instance" "origin" {
  count                  = var.origins
  ami                    = data.aws_ami.debian.id
  instance_type          = var.instance_type
  iam_instance_profile   = aws_iam_instance_profile.node.name
  subnet_id              = aws_subnet.zone[count.index % 3].id
  vpc_security_group_ids = [aws_security_group.node.id]
  user_data              = templatefile("${path.module}/setup.tftpl", merge(var.node, { role = "origin", name = "origin-${count.index}" }))
  tags                   = { Name = "headwater-origin-${count.index}" }
  depends_on             = [aws_route.internet]
  metadata_options {
    http_tokens = "required"
  }
  root_block_device {
    encrypted = true
  }
  # A change would restart or replace all origins at once.
  lifecycle {
    ignore_changes = [ami, user_data]
  }
}

resource "aws_launch_template" "relay" {
  image_id               = data.aws_ami.debian.id
  instance_type          = var.instance_type
  vpc_security_group_ids = [aws_security_group.node.id]
  user_data              = base64encode(templatefile("${path.module}/setup.tftpl", merge(var.node, { role = "relay", name = "$(hostname)" })))
  iam_instance_profile {
    arn = aws_iam_instance_profile.node.arn
  }
  metadata_options {
    http_tokens = "required"
  }
}

resource "aws_autoscaling_group" "relays" {
  min_size            = 2
  max_size            = 20
  vpc_zone_identifier = aws_subnet.zone[*].id
  target_group_arns   = [aws_lb_target_group.relays.arn]
  health_check_type   = "ELB"
  depends_on          = [aws_route.internet]
  launch_template {
    id      = aws_launch_template.relay.id
    version = aws_launch_template.relay.latest_version
  }
}

resource "aws_autoscaling_policy" "cpu" {
  name                   = "cpu"
  autoscaling_group_name = aws_autoscaling_group.relays.name
  policy_type            = "TargetTrackingScaling"
  target_tracking_configuration {
    target_value = 35
    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

output "vpc" {
  value = aws_vpc.this.id
}

output "route_table" {
  value = aws_vpc.this.main_route_table_id
}

output "origins" {
  value = [for origin in aws_instance.origin : { private_ip = origin.private_ip, public_ip = origin.public_ip }]
}

output "balancer" {
  value = aws_lb.viewers.dns_name
}
