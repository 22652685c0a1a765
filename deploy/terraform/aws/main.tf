# Three origins in one region of AWS, and relays that scale in that region and in a second one.
terraform {
  required_version = ">= 1.5"
  required_providers {
    aws    = { source = "hashicorp/aws", version = "~> 6.0" }
    random = { source = "hashicorp/random", version = "~> 3.6" }
  }
}

variable "package_url" {
  description = "Where the machines download the Debian package of deploy/debian/build"
  type        = string
}

variable "config" {
  description = "Sections that every node's configuration file gets, at least [auth]"
  type        = string
  sensitive   = true
}

variable "regions" {
  description = "The origins' region, and the second one"
  type        = list(string)
  default     = ["eu-central-1", "us-east-1"]
}

provider "aws" {
  region = var.regions[0]
}

provider "aws" {
  alias  = "second"
  region = var.regions[1]
}

resource "random_password" "secret" {
  for_each = toset(["origin", "relay"])
  length   = 40
  special  = false
}

locals {
  shared = {
    package_url  = var.package_url
    config       = var.config
    join_secret  = random_password.secret["origin"].result
    relay_secret = random_password.secret["relay"].result
  }
}

module "first" {
  source  = "./region"
  network = "10.61.0.0/16"
  origins = 3
  node    = local.shared
}

module "second" {
  source    = "./region"
  providers = { aws = aws.second }
  network   = "10.62.0.0/16"
  origins   = 0
  node      = local.shared
}

resource "aws_vpc_peering_connection" "regions" {
  vpc_id      = module.first.vpc
  peer_vpc_id = module.second.vpc
  peer_region = var.regions[1]
}

resource "aws_vpc_peering_connection_accepter" "regions" {
  provider                  = aws.second
  vpc_peering_connection_id = aws_vpc_peering_connection.regions.id
  auto_accept               = true
}

resource "aws_route" "to_second" {
  route_table_id            = module.first.route_table
  destination_cidr_block    = "10.62.0.0/16"
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.regions.id
}

resource "aws_route" "to_first" {
  provider                  = aws.second
  route_table_id            = module.second.route_table
  destination_cidr_block    = "10.61.0.0/16"
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.regions.id
}

# New nodes join at any origin behind this name.
resource "aws_route53_zone" "private" {
  name = "headwater.internal"
  vpc {
    vpc_id = module.first.vpc
  }
  vpc {
    vpc_id     = module.second.vpc
    vpc_region = var.regions[1]
  }
}

resource "aws_route53_record" "origins" {
  zone_id = aws_route53_zone.private.zone_id
  name    = "origins"
  type    = "A"
  ttl     = 10
  records = module.first.origins[*].private_ip
}

output "publish_at" {
  value = module.first.origins[*].public_ip
}

output "play_at" {
  value = zipmap(var.regions, [module.first.balancer, module.second.balancer])
}
